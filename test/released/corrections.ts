/** The released values that were wrong. Refusing or changing a right value is a break, and does not belong here. */
export type Correction = {
  readonly reason: string
  /** The releases whose `expressions.jsonl` has the wrong values. */
  readonly of: readonly string[]
  readonly source: RegExp
  /** Text of today's error. Without it, today's value must be in `values`, or one that another release has recorded. */
  readonly error?: string
  readonly values?: readonly string[]
}

export const corrections: readonly Correction[] = [
  {
    reason: 'The date has two readings, and the month was guessed to come first.',
    of: ['0.2.0', '0.3.0'],
    source: /^timestamp\("(?:04\.03\.2026|0?4\/0?3\/2026(?!.*PM))/,
    error: 'invalid timestamp',
  },
  {
    reason: '30 February was read as a day in March.',
    of: ['0.2.0', '0.3.0'],
    source: /^timestamp\("02\/30\//,
    error: 'invalid timestamp',
  },
  { reason: "The text's zone was ignored.", of: ['0.3.0'], source: /^timestamp\((?:x|".* \+0200")\)$/ },
  {
    reason: "The text's zone was ignored, and 0.8.0 refused its wrong weekday.",
    of: ['0.3.0'],
    source: /^timestamp\("Mon, .* \+0200"\)$/,
    values: ['"2026-04-03T12:05:09.250Z"', '"2026-04-03T10:00:00.000Z"', '"2026-04-03T00:05:09.000Z"'],
  },
  {
    reason: '"+010000-01-02" is not RFC 3339. It sorts before every other date, and timestamp() cannot read it.',
    of: ['0.2.0'],
    source: /^timestamp\("9999[^"]*"\) \+ duration\("48h"\)$/,
    error: 'has no text',
  },
  {
    reason: 'Any text passed as a zone.',
    of: ['0.2.0'],
    source: /getMilliseconds\("(?!Europe|")/,
    error: 'unknown time zone',
  },
  { reason: 'Sums of negative durations were wrong.', of: ['0.2.0'], source: /^\[duration\("-1\.5s"\) \+/ },
  {
    reason: '0 was a guess, and CEL specifies an error.',
    of: ['0.2.0'],
    source: /^u?int\(""\)$/,
    error: 'cannot convert',
  },
  { reason: 'The digits were invented.', of: ['0.3.0'], source: /^int\(1e99\)$/, error: 'too large' },
  { reason: 'Bytes that are not UTF-8 became other text.', of: ['0.2.0'], source: /b"\\xff"/, error: 'not UTF-8' },
  { reason: 'Characters outside ASCII were damaged.', of: ['0.2.0'], source: /^"a😀"\.split|^string\(b"é/ },
  { reason: 'An optional was not treated as its content.', of: ['0.2.0', '0.3.0', '0.7.0'], source: /[.[]\?/ },
  {
    reason: 'An absent value became the text "null".',
    of: ['0.7.0'],
    source: /^urlEncode\(.*\.\?b\)$/,
    error: 'takes a text',
  },
  {
    reason: 'An equal element or key was not found.',
    of: ['0.2.0', '0.3.0'],
    source: /^(?:dyn\(2u\)|timestamp\(0\)) in /,
  },
  {
    reason: 'A value that cannot be a key was looked up as JavaScript prints it. CEL specifies an error.',
    of: ['0.2.0'],
    source: /^dyn\((?:b"|[[{]|duration).* in dyn\(\{/,
    error: 'a key must be',
  },
]
