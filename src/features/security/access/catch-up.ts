import { OperatingError } from '../../../model/operating-error.ts'

/**
 * Waits for a read of the cluster. Only a node that has caught up may call a credential unknown: another node may have
 * issued it since, and a client that is told so discards it. If the read fails, and `isKnown` still does not hold, the
 * client is sent to another node instead.
 */
export async function catchUpFor(
  credential: 'API key' | 'access token' | 'client ID',
  read: Promise<void>,
  isKnown: () => boolean,
): Promise<void> {
  try {
    await read
  } catch (cause) {
    if (!(cause instanceof OperatingError)) throw cause
    if (isKnown()) return
    const message = `this node cannot check the ${credential} until it has caught up with the cluster; try again, or use another node`
    throw new OperatingError('no-leader', message, { retry: 'elsewhere', cause })
  }
}
