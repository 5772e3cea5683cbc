import { spawnSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { StdoutLines } from '../../../src/std/os/stdout-lines.ts'

function setup() {
  const pipe = { room: Infinity, code: 'EAGAIN', taken: [] as Buffer[], lost: 0, retry: null }
  const write = (bytes) => {
    const length = Math.min(pipe.room, bytes.length)
    if (length === 0) throw Object.assign(new Error(pipe.code), { code: pipe.code })
    pipe.room -= length
    pipe.taken.push(bytes.subarray(0, length))
    return length
  }
  const clock = { after: (_, retry) => ((pipe.retry = retry), { cancel: () => (pipe.retry = null) }) }
  return { pipe, lines: new StdoutLines({ write, clock, onLost: (count) => (pipe.lost += count) }) }
}

it('writes whole lines in order after a reader has stalled, and counts those beyond its limit', () => {
  const { pipe, lines } = setup()
  const all = Array.from({ length: 9000 }, (_, n) => `${n} ${'é'.repeat(n === 3 ? 5000 : 500)}\n`)
  pipe.room = 11
  lines.write(all.join(''))
  pipe.room = Infinity
  pipe.retry()
  expect(pipe.lost).toBeGreaterThan(0)
  expect(String(Buffer.concat(pipe.taken))).toBe(all.slice(0, -pipe.lost).join(''))
  expect(pipe.taken.filter(({ length }) => length > 4096)).toHaveLength(1)
})

it('counts what a closed reader and a stop lose, and leaves no timer', () => {
  const { pipe, lines } = setup()
  Object.assign(pipe, { room: 0, code: 'EPIPE' })
  lines.write('a\nb\n')
  pipe.code = 'EAGAIN'
  lines.write('c\n')
  expect(pipe.lost).toBe(2)
  lines.stop()
  expect(pipe).toMatchObject({ lost: 3, retry: null })
})

// Node.js cannot open a pseudo-terminal.
it.runIf(spawnSync('python3', ['-c', 'import pty']).status === 0)(
  'does not wait for a terminal that nobody reads',
  () => {
    const onTerminal = `import pty, subprocess, sys
unread, terminal = pty.openpty()
sys.exit(subprocess.call(sys.argv[1:], stdout=terminal, stderr=terminal, timeout=50))`
    const writer = [process.execPath, 'test/fixtures/unread-terminal.ts']
    expect(spawnSync('python3', ['-c', onTerminal, ...writer]).status).toBe(0)
  },
  60_000,
)
