/** What an install needs from npm or uv. Only they resolve versions. */
import { unescape } from 'node:querystring'
import type { LauncherCommand } from '../../../../model/server/launcher-command.ts'
import type { InstalledTool } from '../../../../process/sandbox/installed-tools.ts'
import type { InstallStep } from '../operations.ts'
import type { Origin } from '../origin.ts'
import type { Build, InstalledProject, Package } from '../../registry/state/packages.ts'

export type Installer = {
  /** Whether the node's own copy of a tool provably came from the package that the registry has under its name. */
  isFromRegistry?(tool: InstalledTool, signal: AbortSignal): Promise<boolean>
  /** Chooses the versions, and returns them as text. With `earlier`, it keeps that text's versions. */
  resolve(earlier: string | null, search: Search): Promise<string>
  /** Installs what was resolved. */
  install(onStep: (step: InstallStep) => void, signal: AbortSignal): Promise<Installed>
}

/** An installer that cannot stop after choosing the versions calls `onChosen` when it goes on to download them. */
export type Search = { readonly signal: AbortSignal; readonly onChosen: () => void }

export type Installed = Pick<Package, 'name' | 'version' | 'python'> &
  Pick<Build, 'program' | 'own' | 'directories'> & {
    readonly kind: string
    /** Set for the dependencies of an upload. */
    readonly project?: Omit<InstalledProject, 'identity'>
    /** Whether a path belongs to this machine or to the install, and not in the archive. */
    readonly leaveOut: (path: string) => boolean
  } & Omit<Origin, 'files' | 'links' | 'warnings'>

/** npm or uv, from the directory of the launcher if the entry names one. A Python has no uv beside it. */
export function installerProgramOf(launcher: string, { installer }: LauncherCommand): string {
  return /python[\d.]*$/.test(launcher) ? installer : launcher.replace(/[^/]*$/, installer)
}

/** The passwords in a text's URLs, as they are written and as they are sent. */
export function urlCredentialsIn(text: string): string[] {
  return [...text.matchAll(/\/\/([^/\s@]+)@/g)].flatMap(([, info = '']) => {
    const secret = info.slice(info.indexOf(':') + 1)
    return [secret, unescape(secret), Buffer.from(unescape(info)).toString('base64')]
  })
}
