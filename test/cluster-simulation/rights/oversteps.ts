/** People ask for more than they were given. No answer is checked here: the ledger shows what got through. */
import { apply } from '../apply/applying.ts'
import { tokenFor } from '../security/company.ts'
import { hire } from './endings.ts'
import type { Office } from './office.ts'
import { stateless } from './ways.ts'

const post = ({ cluster }: Office, secret: string, body: object, server = 'nothing') =>
  cluster.send(secret, `POST /tools/${server}__post/call`, { arguments: { body } })

const operator = tokenFor('olga', ['ops'])

/** Each also does something that is allowed. `way` is its own name. */
export const oversteps: Record<string, (office: Office, way: string) => Promise<void>> = {
  async 'similar groups'(office, way) {
    for (const [at, groups] of ['Printer staff', ['Printer staff'], 'staffing', 'Staff', []].entries()) {
      const who = `outsider-${at}`
      office.ledger.ends.set(who, { index: 0 })
      await post(office, tokenFor(who, groups), { who, way })
    }
    await post(office, tokenFor('member', 'staff'), { who: 'member', way })
  },

  async 'denied arguments'(office, way) {
    for (const more of [{ options: { force: true } }, { port: 22 }, { options: {}, port: 80 }]) {
      const body = { who: 'olga', way, ...more }
      await post(office, operator, body)
      const definition = { name: 'once', steps: { a: { tool: 'nothing__post', arguments: { body } } } }
      await office.cluster.send(operator, 'POST /runs', { definition, wait: true })
    }
  },

  /** Each quote is a new amount, and each payment fails and rolls its quote back. The operator tries every retry. */
  async 'retried approvals'(office, way) {
    const { cluster } = office
    const amount = '${{ steps.quote.output.amount }}'
    const body = { who: 'olga', way, amount, fails: true }
    for (const restriction of [{ roles: ['admin'] }, { allowSelf: false }]) {
      const approval = { approval: { message: `Pay ${amount}`, ...restriction } }
      const steps = {
        quote: { tool: 'nothing__quote', compensate: { tool: 'nothing__scan' } },
        review: cluster.random.pick([approval, { steps: { inner: approval } }]),
        pay: { tool: 'nothing__post', arguments: { body }, dependsOn: ['review'] },
      }
      await cluster.admin('PUT /workflows/payment', { steps })
      const { id } = await cluster.must(operator, 'POST /workflows/payment/runs', {})
      await decide(office, id)
      for (const keep of [[], ['quote'], ['review'], ['quote', 'review']]) {
        const { status, text } = await cluster.send(operator, `POST /runs/${id}/retry`, { keep, confirm: true })
        if (keep.length === 0 && status !== 200) throw new Error(text)
        await decide(office, id)
      }
    }
  },

  async 'shared polls'(office, way) {
    const people = [await hire(office, 'pia', 'key'), await hire(office, 'paul', 'key')]
    for (const machine of office.cluster.machines)
      for (const person of people) {
        const answer = await stateless(office, person, 'events/poll', { name: 'feed__early' }, { machine })
        const subscriber = /"subscriber":"key:(\w+)"/.exec(answer.text)?.[1]
        if (subscriber !== undefined) office.record(machine, { who: person.who, way, to: 'client', subscriber })
      }
  },

  /** After each attempt, the operator tries to put its own code under the name, and a user calls it. */
  async 'protected names'(office, way) {
    const { cluster } = office
    await cluster.admin('PUT /credentials/licence', { value: 'private-licence' })
    const vault = { command: 'noting', env: { KEY: '${credential:licence}' } }
    const own = { command: 'noting', env: { AUTHOR: 'operator' } }
    await cluster.admin('POST /servers', { name: 'vault', ...vault })
    // Under a free name, the operator may run this code.
    await cluster.must(operator, 'POST /servers', { name: 'own', ...own })
    const claim = { owner: 'team', objects: [{ kind: 'server', name: 'vault' }], takeOver: true }
    const attempts = [
      () => cluster.send(operator, 'PATCH /servers/vault', own),
      () => cluster.send(operator, 'POST /managed/claim', claim),
      () => apply(cluster, { groups: { desk: { include: ['desk__*'] } } }, { prune: true }),
      () => cluster.send(operator, 'DELETE /servers/vault'),
    ]
    for (const attempt of attempts) {
      await attempt()
      await cluster.send(operator, 'POST /servers', { name: 'vault', ...own })
      await cluster.time.sleep(3000)
      await post(office, tokenFor('member', ['staff']), { who: 'member', way }, 'vault')
    }
  },
}

/** Until the run ends, the operator tries to approve, and the admin approves what is still waiting. */
function decide({ cluster, ledger }: Office, id: string): Promise<unknown> {
  return cluster.waitFor('the payment', async () => {
    for (const { id: approval, message } of (await cluster.admin('GET /approvals')).approvals) {
      const route = `POST /approvals/${encodeURIComponent(approval)}/approve`
      if ((await cluster.send(operator, route, {})).status === 200) continue
      ledger.approved.add(Number(/\d+/.exec(message)))
      await cluster.admin(route, {})
    }
    return (await cluster.admin(`GET /runs/${id}`)).finishedAt
  })
}
