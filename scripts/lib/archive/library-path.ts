/**
 * Makes a program look for libraries in `../lib` first, as the linker's option `-rpath` would have.
 *
 * Node.js needs libatomic, which a minimal Debian or Ubuntu lacks, so an archive has a copy. `LD_LIBRARY_PATH` cannot
 * point to it, because servers and sandboxes start Node.js with a filtered environment. The edit moves no byte, and so
 * needs no tool: it replaces two things that the program does not use.
 */

const searchPath = '$ORIGIN/../lib\0'
/** A weak symbol from the C compiler's start-up code. It stays undefined under either name. */
const unusedName = '_ITM_deregisterTMCloneTable\0'
const dynamicSection = 6
/** Only debuggers read this entry. */
const debugTag = 21n
const runPathTag = 29n

/** Edits a little-endian ELF64 program in place. Does nothing if it lacks the unused parts. */
export function addLibraryPath(program: Buffer): void {
  const offsetAt = (at: number): number => Number(program.readBigUInt64LE(at))
  const sections = Array.from({ length: program.readUInt16LE(0x3c) }, (_, index) => {
    const header = offsetAt(0x28) + 64 * index
    const start = offsetAt(header + 24)
    const bytes = program.subarray(start, start + offsetAt(header + 32))
    return { type: program.readUInt32LE(header + 4), link: program.readUInt32LE(header + 40), bytes }
  })
  const dynamic = sections.find(({ type }) => type === dynamicSection)
  const names = dynamic && sections[dynamic.link]?.bytes
  const nameAt = names?.indexOf(unusedName) ?? -1
  if (dynamic === undefined || names === undefined || nameAt === -1) return
  for (let entry = 0; entry < dynamic.bytes.length; entry += 16) {
    if (dynamic.bytes.readBigUInt64LE(entry) !== debugTag) continue
    names.write(searchPath, nameAt)
    dynamic.bytes.writeBigUInt64LE(runPathTag, entry)
    dynamic.bytes.writeBigUInt64LE(BigInt(nameAt), entry + 8)
  }
}
