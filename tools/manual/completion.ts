/** @module Completion scripts for bash and zsh. They are static, because starting `thsm` on each tab would be slow. */
import { allOf, type CommandInfo, type Flag, type Parameter } from "./commands.js";

const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

/** The flags of `thsm` itself are valid after every command. */
function flagsOf(command: CommandInfo, program: CommandInfo): Flag[] {
  const own = new Set(command.flags.flatMap(({ names }) => names));
  return [...command.flags, ...program.flags.filter(({ names }) => !own.has(names[0] ?? ""))];
}

/** Needs no bash-completion. Wherever the script offers nothing, bash completes file names. */
export function bashCompletion(program: CommandInfo): string {
  const commands = allOf(program);
  const arm = (pattern: string, body: string): string => `    ${quoted(pattern)}) ${body} ;;`;
  const joined = (words: readonly string[]): string => quoted(words.join(" "));
  const descriptions = commands.map((one) => {
    const flags = flagsOf(one, program);
    const namesOf = (some: Flag[]): string => joined(some.flatMap(({ names }) => names));
    return arm(
      one.path,
      `commands=${joined(one.commands.map(({ name }) => name))} operand=${joined(one.operands[0]?.choices ?? [])} ` +
        `flags=${namesOf(flags)} valued=${namesOf(flags.filter(({ takesValue }) => takesValue))}`,
    );
  });
  const values = commands.flatMap(({ path, flags }) =>
    flags
      .filter(({ choices }) => choices.length > 0)
      .flatMap(({ names, choices }) =>
        names.map((name) => arm(`${path} ${name}`, `offers=${joined(choices)}`)),
      ),
  );
  return `# bash completion for thsm, generated from its command definitions

_thsm_describe() {
  case $1 in
${descriptions.join("\n")}
  esac
}

_thsm_values() {
  case $1 in
${values.join("\n")}
  esac
}

_thsm() {
  local path=thsm commands operand flags valued offers= flag= word i
  _thsm_describe "$path"
  for ((i = 1; i < COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]}
    if [[ -n $flag ]]; then
      # bash splits --flag=value into three words.
      [[ $word == = ]] || flag=
    elif [[ $word == -* ]]; then
      [[ " $valued " != *" $word "* ]] || flag=$word
    elif [[ " $commands " == *" $word "* ]]; then
      path+=" $word"
      _thsm_describe "$path"
    else
      commands= operand=
    fi
  done
  word=\${COMP_WORDS[COMP_CWORD]}
  if [[ -n $flag ]]; then
    [[ $word != = ]] || word=
    _thsm_values "$path $flag"
  elif [[ $word == -* ]]; then
    offers=$flags
  else
    offers="$commands $operand"
  fi
  mapfile -t COMPREPLY < <(compgen -W "$offers" -- "$word")
}

complete -o default -F _thsm thsm
`;
}

export function zshCompletion(program: CommandInfo): string {
  const functions = allOf(program).map((one) => zshFunction(one, program));
  return `#compdef thsm
# zsh completion for thsm, generated from its command definitions

${functions.join("\n\n")}

${functionOf(program)} "$@"
`;
}

/** The name `_thsm` belongs to the file. */
function functionOf({ path }: CommandInfo): string {
  return `__${path.replaceAll(/[ -]/g, "_")}`;
}

function zshFunction(command: CommandInfo, program: CommandInfo): string {
  const actionOf = ({ choices }: Parameter): string =>
    choices.length > 0 ? `(${choices.join(" ")})` : "_files";
  const flags = flagsOf(command, program).flatMap((flag) => {
    const description = `[${flag.description.replaceAll(/[\\[\]:]/g, "\\$&")}]`;
    const value = flag.takesValue ? `:value:${actionOf(flag)}` : "";
    const equals = (name: string): string => (flag.takesValue && name.startsWith("--") ? "=" : "");
    // Several flags are repeatable, so none is withheld once it was typed.
    return flag.names.map((name) => `*${name}${equals(name)}${description}${value}`);
  });
  const call = (...operands: string[]): string =>
    `  _arguments -C \\\n    ${[...flags, ...operands].map(quoted).join(" \\\n    ")}`;
  const { commands, operands } = command;
  if (commands.length === 0) {
    const fixed = operands.map((one) => `:${one.term}:${actionOf(one)}`);
    return `${functionOf(command)}() {\n${call(...fixed, "*:file:_files")}\n}`;
  }
  const offers = commands.map(({ name, description }) => quoted(`${name}:${description}`));
  return `${functionOf(command)}() {
  local curcontext=$curcontext state state_descr line ret=1
  local -A opt_args
  local -a offers=(${offers.join(" ")})
${call(": :->command", "*:: :->below")} && ret=0
  case $state:$line[1] in
    command:*) _describe command offers && ret=0 ;;
${commands.map((one) => `    below:${one.name}) ${functionOf(one)} && ret=0 ;;`).join("\n")}
  esac
  return ret
}`;
}
