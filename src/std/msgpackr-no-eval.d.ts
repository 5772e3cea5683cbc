/** msgpackr's decoder without generated code. The package has no types for this entry point. */
declare module 'msgpackr/unpack-no-eval' {
  export { Unpackr } from 'msgpackr'
  export function setExtractor(extract: (start: number, end: number, buffer: ArrayBufferLike) => string): void
}
