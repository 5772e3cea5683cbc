/** Names the Git repository that holds a set of files, so that two teams' folders of one name are told apart. */
import { execFile } from 'node:child_process'
import { stat } from 'node:fs/promises'
import path from 'node:path'
import type { Environment } from '../../config/variables.ts'
import { sourceLengthMax } from '../../model/cluster/managed.ts'

/**
 * `HOST/PATH` of the remote, followed by `//FOLDER` if `given` lies in a folder of the repository. Null without Git, a
 * repository or a remote.
 */
export async function repositoryOf(given: string, env: Environment): Promise<string | null> {
  const isFolder = (await stat(given)).isDirectory()
  const folder = path.resolve(isFolder ? given : path.dirname(given))
  // In a container, the checkout often belongs to another user. These commands run nothing that it configures.
  const git = (...args: string[]): Promise<string> =>
    new Promise((resolve) => {
      execFile('git', ['-c', 'safe.directory=*', '-C', folder, ...args], { env }, (error, stdout) =>
        resolve(error === null ? stdout.trim() : ''),
      )
    })
  const remotes = (await git('remote')).split(/\r?\n/)
  const url = await git('config', '--get', `remote.${remotes.includes('origin') ? 'origin' : remotes[0]}.url`)
  if (url === '') return null
  const steps = (await git('rev-parse', '--show-prefix')).split('/').filter(Boolean)
  const parent = (isFolder ? steps.slice(0, -1) : steps).join('/')
  return (normalizeRemote(url) + (parent && `//${parent}`)).slice(-sourceLengthMax)
}

/** The HTTPS and SSH addresses of one repository give the same text, without a user, a password or a query. */
export function normalizeRemote(url: string): string {
  const withScheme = /^[a-z][\w+.-]*:\/\/(?:.*@)?(\[[^\]]*\]|[^/:]*)(?::\d*)?(.*)$/i.exec(url)
  const [, host = '', rest = url] = withScheme ?? /^(?:.*@)?([^/:]{2,}):(.*)$/.exec(url) ?? []
  const repository = rest
    .replace(/[?#].*/, '')
    .replace(/^\/+/, '')
    .replace(/(?:\.git)?\/*$/, '')
  return host === '' ? `/${repository}` : `${host}/${repository}`.toLowerCase()
}
