/** `TEST_SCALE=10` makes every generated test ten times as large. */
const text = process.env['TEST_SCALE'] || '1'
if (!/^[1-9]\d*$/.test(text)) throw new Error(`TEST_SCALE is "${text}", but must be a whole number, like 10`)

/** For a number of rounds or runs, and for the deadline of a test that has them. */
export function scaled(count: number): number {
  return count * Number(text)
}
