/** @module What the dashboard adds to the shared style sheet. */
import { style as sharedStyle } from "../../../base/html/style.js";

/** A wide screen has the warnings beside the zones and keys, so that no number of them can push those down. */
export const style: string = `${sharedStyle}
body { max-width: 84rem; padding-top: 1.1rem; } h2 { margin: 1.5rem 0 0; } .scroll { margin-top: .1rem; }
header { display: flex; flex-wrap: wrap; justify-content: space-between; align-items: baseline; gap: 0 2rem; }
header p { margin: 0; max-width: none; font-size: .88rem; } h1 .quiet { font-size: 1rem; font-weight: 400; margin-left: .3rem; }
.stale { display: none; position: sticky; top: .4rem; z-index: 1; } .is-stale .stale { display: flex; } .is-stale main > :not(.stale) { opacity: .55; filter: grayscale(1); }
.verdict { margin: .7rem 0; padding-block: .7rem; } .verdict p { max-width: none; } .tiles .spark { width: 100%; height: 1.2rem; }
td .tag { display: inline-block; margin-bottom: .15rem; }
th details ul { max-height: 18rem; overflow-y: auto; margin: .3rem 0; font-weight: 400; font-size: .88rem; } th summary { color: inherit; white-space: nowrap; }
th > small, td > small { display: block; font-weight: 400; } .marks small, tbody th small { color: var(--quiet); }
.marks { list-style: none; margin: 0; padding: 0; } .marks b { background: none; } .marks small { display: inline-block; } #nodes bdi { white-space: nowrap; } #keys .marks li { display: inline-block; margin-right: .4rem; }
#warnings { font-size: .92rem; overflow-wrap: anywhere; } #warnings code { white-space: normal; display: inline-block; }
article { margin: .5rem 0; padding: .5rem .8rem; border-left: .25rem solid; border-radius: .3rem; } article.warn { background: var(--panel); }
article h3 { margin: 0; font-size: 1rem; color: var(--text); } article h3 .quiet { font-weight: 400; } article .tag { font-weight: 400; margin-left: .2rem; }
article ul { list-style: none; margin: 0; padding: 0; color: var(--text); } article li { margin-top: .2rem; }
article li + li { margin-top: .4rem; padding-top: .4rem; border-top: 1px solid var(--line); }
article.bad > ul > :not(.urgent), article li li { color: var(--quiet); } article li ul { padding-left: 1rem; } article summary { font-size: .85rem; }
@media screen and (min-width: 75rem) { .columns { display: grid; grid-template: auto 1fr / minmax(0, 1fr) 21rem; gap: 0 2rem; }
  .columns #keys thead .n { white-space: normal; width: 4.6rem; } thead th { vertical-align: bottom; } .columns > #warnings { grid-area: 1 / 2 / 3; } }
@media screen and (max-width: 40rem) { .tiles { grid-template-columns: repeat(3, 1fr); gap: .4rem; } .tiles div { padding: .4rem .5rem; }
  .tiles dd { font-size: 1.05rem; } .tiles dt, .tiles small { font-size: .75rem; } }
`;
