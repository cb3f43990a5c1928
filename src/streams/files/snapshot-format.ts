/**
 * @module The bytes of a snapshot: a length, V8's serialisation of the content, and then the content's byte arrays. Most of a
 * large state is such arrays, which are thus written in small pieces and read in place, and never copied as a whole.
 */
import { DefaultSerializer, Deserializer } from "node:v8";

const lengthBytes = 4;
const arraysPerPiece = 256;

/** Reads `content` at once. Its byte arrays must not change until the last piece was taken. */
export function encodeSnapshot(content: unknown): { bytes: number; pieces: Iterable<Buffer> } {
  const arrays: Uint8Array[] = [];
  const serializer = Object.assign(new DefaultSerializer(), {
    _writeHostObject(array: Uint8Array): void {
      serializer.writeUint32(array.length);
      arrays.push(array);
    },
  });
  serializer.writeHeader();
  serializer.writeValue(content);
  const [length, head] = [Buffer.alloc(lengthBytes), serializer.releaseBuffer()];
  length.writeUInt32BE(head.length);
  function* pieces(): Iterable<Buffer> {
    yield* [length, head];
    for (let at = 0; at < arrays.length; at += arraysPerPiece)
      yield Buffer.concat(arrays.slice(at, at + arraysPerPiece));
  }
  return { bytes: arrays.reduce((sum, one) => sum + one.length, head.length), pieces: pieces() };
}

/** @throws Error if a later version of Node.js has written it */
export function decodeSnapshot(bytes: Buffer): ReturnType<Deserializer["readValue"]> {
  let at = lengthBytes + bytes.readUInt32BE();
  const deserializer: Deserializer = Object.assign(
    new Deserializer(bytes.subarray(lengthBytes, at)),
    {
      _readHostObject: (): Buffer => bytes.subarray(at, (at += deserializer.readUint32())),
    },
  );
  deserializer.readHeader();
  return deserializer.readValue();
}
