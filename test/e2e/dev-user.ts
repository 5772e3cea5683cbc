/** A user who changes a local cluster, follows the advice that `dev` prints, and knows what each start must show. */
/* oxlint-disable vitest/no-standalone-expect -- Tests call these methods. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect } from 'vitest'
import { isAlive } from '../../scripts/lib/processes.ts'
import { runAgainst } from '../cli/fake-node.ts'
import { waitFor } from '../wait.ts'
import { devTerminals, listedNodes, type Opened } from './dev-terminals.ts'

type Member = { isDrained: boolean; pid: number | null; terminal: Opened }
type Terminals = Awaited<ReturnType<typeof devTerminals>>

export const devNodesMax = 6
const started = /^Ctrl-C stops|; Ctrl-C stops/m

export class DevUser {
  readonly members = new Map<string, Member>()
  /** Former members whose folders remain, with the terminal that has said so. */
  readonly removed = new Map<string, Opened | null>()
  readonly terminals: Terminals
  dev: Opened
  #writes = 0

  private constructor(terminals: Terminals, dev: Opened) {
    this.terminals = terminals
    this.dev = dev
    for (const { id, pid } of listedNodes(dev.output())) this.members.set(id, { isDrained: false, pid, terminal: dev })
  }

  static async start(command = 'quorate dev'): Promise<DevUser> {
    const terminals = await devTerminals(devNodesMax)
    // Only the user removes members. The second setting differs from the default, so a node without the file shows.
    const config = { autopilot: { deadVoterMs: 3_600_000 }, mcp: { builtinTools: 'read' } }
    writeFileSync(path.join(terminals.dir, 'base.json'), JSON.stringify(config))
    const dev = terminals.open(`${command} --config base.json`, terminals.listen)
    await dev.prints(started)
    const user = new DevUser(terminals, dev)
    await user.cli('kv', 'put', 'writes', '0')
    return user
  }

  ids(matches: (member: Member) => boolean): string[] {
    return [...this.members].flatMap(([id, member]) => (matches(member) ? [id] : [])).sort()
  }

  get serving(): string[] {
    return this.ids(({ pid, isDrained }) => pid !== null && !isDrained)
  }

  async cli(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runAgainst(this.serving.map(this.terminals.urlOf).join(), args)
    expect(code, `${args.join(' ')}: ${stderr}`).toBe(0)
    return stdout
  }

  /** Waits until every running node has the same, running leader, and sees the others as they are. Returns the voters. */
  async settle(): Promise<string[]> {
    const running = this.ids(({ pid }) => pid !== null)
    let views = []
    const isSettled = async () => {
      const answers = await Promise.all(
        running.map((id) => runAgainst(this.terminals.urlOf(id), ['node', 'list', '--json'])),
      )
      views = answers.map(({ stdout }) =>
        JSON.parse(stdout || '{"members":[]}').members.filter(({ raft }) => raft !== 'none'),
      )
      return views.every(
        (members) =>
          members.length === this.members.size &&
          members.some(({ id, raft }) => raft === 'leader' && running.includes(id)) &&
          members.every(({ id, status, disagrees }) =>
            running.includes(id) ? status === 'alive' && disagrees === null : status === 'dead' || status === 'left',
          ),
      )
    }
    await waitFor(() => `settled members: ${JSON.stringify(views)}`, isSettled, 90_000, 300)
    return views[0].filter(({ raft }) => raft !== 'learner').map(({ id }) => id)
  }

  async join(command = 'quorate dev --join'): Promise<string> {
    const terminal = this.terminals.open(command)
    await terminal.prints(started)
    const [{ id, state, pid }] = listedNodes(terminal.output())
    expect([state, this.members.has(id), this.removed.has(id)]).toEqual(['ready', false, false])
    this.members.set(id, { isDrained: false, pid, terminal })
    return id
  }

  async replace(id: string): Promise<void> {
    const [, advice] = await this.removed
      .get(id)
      .prints(new RegExp(`node ${id} is no longer a member; to replace it: (.*)`))
    this.removed.delete(id)
    expect(await this.join(advice)).toBe(id)
  }

  async drain(id: string): Promise<void> {
    await this.cli('node', 'drain', id, '--yes')
    this.members.get(id).isDrained = true
  }

  async undrain(id: string): Promise<void> {
    await this.cli('node', 'drain', id, '--cancel')
    this.members.get(id).isDrained = false
  }

  async leave(id: string): Promise<void> {
    const { terminal, pid } = this.members.get(id)
    await this.cli('node', 'leave', id, '--yes')
    await waitFor(`the end of ${id}`, () => !isAlive(pid))
    this.members.delete(id)
    this.removed.set(id, terminal)
  }

  async kill(id: string): Promise<void> {
    const member = this.members.get(id)
    process.kill(member.pid, 'SIGKILL')
    member.pid = null
    await member.terminal.prints(new RegExp(`node ${id} was killed by SIGKILL; start it again`))
  }

  async remove(id: string): Promise<void> {
    await this.cli('node', 'remove', id)
    this.members.delete(id)
    this.removed.set(id, null)
  }

  /** Ends `dev`, or all terminals, and starts it again at once. It must list exactly the members, with their data. */
  async restart(signal: 'SIGINT' | 'SIGKILL', which: 'dev' | 'all'): Promise<void> {
    const others = which === 'all' ? [...this.members.values()].map(({ terminal }) => terminal) : []
    const ending = [...new Set([this.dev, ...others])]
    const survivors = this.ids(({ pid, terminal }) => pid !== null && !ending.includes(terminal))
    for (const { child } of ending) child.kill(signal)
    await Promise.all(ending.map(({ ended }) => ended))
    const dev = this.terminals.open('quorate dev --config base.json', this.terminals.listen)
    this.dev = dev
    await dev.prints(started)
    await dev.prints(/^try: /m)
    const output = dev.output()
    const listed = listedNodes(output)
    const expected = this.ids(() => true).map((id) => {
      const { isDrained, pid } = this.members.get(id)
      return { id, state: isDrained ? 'drained' : 'ready', pid: survivors.includes(id) ? pid : expect.any(Number) }
    })
    expect(listed, output).toEqual(expected)
    expect(output.match(/n\d+(?= is no longer a member)/g) ?? [], output).toEqual([...this.removed.keys()].sort())
    expect(output).not.toMatch(/warning:|error:|"level"/)
    expect(output).toContain(`Dashboard: ${this.terminals.urlOf(this.ids(({ isDrained }) => !isDrained)[0])}/`)
    for (const { id, pid } of listed)
      if (!survivors.includes(id)) Object.assign(this.members.get(id), { pid, terminal: dev })
    for (const id of this.removed.keys()) this.removed.set(id, dev)
    await this.settle()
    expect(await this.cli('kv', 'get', 'writes')).toBe(`${this.#writes}\n`)
    this.#writes += 1
    await this.cli('kv', 'put', 'writes', String(this.#writes))
    expect(await this.cli('status')).not.toContain('differs between nodes')
  }
}
