/** Checks that HTTP can carry the headers of a server's entry. */
import { OperatingError } from '../operating-error.ts'
import type { ConfiguredServer } from './configured-server.ts'

const validName = /^[\w!#$%&'*+.^`|~-]+$/
/** HTTP sends one byte for each character, so Latin-1 passes too. */
const validValue = /^[\t -~\x80-\xff]*$/

/**
 * Throws `bad-request` if HTTP cannot carry one of the server's headers. The schema does not check this, because an entry
 * that an earlier release has accepted must still load. The message omits the value, which may be a secret.
 */
export function requireSendableHeaders({ link }: Pick<ConfiguredServer, 'link'>): void {
  if (link.kind !== 'http') return
  for (const [name, value] of Object.entries(link.headers)) {
    const header = `the header ${JSON.stringify(name)}`
    if (!validName.test(name))
      throw new OperatingError('bad-request', `${header} has an invalid name; use letters, digits and "-"`)
    if (!validValue.test(value))
      throw new OperatingError(
        'bad-request',
        `${header} has a character that HTTP cannot send; write its value as one line of ASCII, for example percent-encoded`,
      )
  }
}
