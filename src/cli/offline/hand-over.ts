/** Gives what root has left in a node's folder to the node's user, without changing anything outside the folder. */
import {
  closeSync,
  existsSync,
  fchownSync,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  realpathSync,
  type Stats,
} from 'node:fs'
import { noFollowReadFlags, openDirectoryNoFollow } from '../../std/os/no-follow.ts'
import type { Account } from './owner.ts'

const signsOfNode = ['raft', 'vote', 'cluster.json', 'founding', 'creating', 'joining.key']

type Choice = {
  /** Whether this entry changes hands. */
  readonly selects: (stats: Stats) => boolean
  /** False leaves subfolders alone. */
  readonly isDeep: boolean
}

/**
 * For the service's folders, whose own paths only root can change. Each may be a link to another disk; no link within it
 * is followed.
 */
export function handOver(folder: string, to: Account, { isDeep }: Pick<Choice, 'isDeep'>): void {
  const selects = ({ uid, gid }: Stats): boolean => uid !== to.uid || gid !== to.gid
  walk(Buffer.from(realpathSync(folder)), to, { selects, isDeep }, () => true)
}

/** A `sudo cp`, or a node that was once started with sudo, leaves files that would stop the owner's work. */
export function returnToOwner(folder: string, owner: Account): void {
  // A mistyped path must not give away root's files in, say, a home directory.
  if (!signsOfNode.some((name) => existsSync(`${folder}/${name}`))) return
  const choice = { selects: ({ uid }: Stats) => uid === 0, isDeep: true }
  try {
    walk(Buffer.from(realpathSync(folder)), owner, choice, ({ uid }) => uid === owner.uid)
  } catch {
    // The work that follows reports a folder that is missing or cannot be used.
  }
}

/** Every name is resolved within an open folder, so a link that appears meanwhile redirects nothing. */
function walk(at: Buffer, to: Account, choice: Choice, mayEnter: (stats: Stats) => boolean): void {
  const { descriptor, path } = openDirectoryNoFollow(at)
  try {
    const own = fstatSync(descriptor)
    if (!mayEnter(own)) return
    for (const name of readdirSync(path, { encoding: 'buffer' })) {
      const entry = Buffer.concat([Buffer.from(`${path}/`), name])
      const stats = lstatSync(entry, { throwIfNoEntry: false })
      if (stats?.isDirectory() === true && choice.isDeep) walk(entry, to, choice, () => true)
      else if (stats?.isFile() === true && choice.selects(stats)) changeFile(entry, to, choice)
    }
    if (choice.selects(own)) fchownSync(descriptor, to.uid, to.gid)
  } finally {
    closeSync(descriptor)
  }
}

function changeFile(file: Buffer, to: Account, { selects }: Choice): void {
  const descriptor = openSync(file, noFollowReadFlags)
  try {
    const stats = fstatSync(descriptor)
    // Another name of the same file may lie outside the folder.
    if (stats.isFile() && stats.nlink === 1 && selects(stats)) fchownSync(descriptor, to.uid, to.gid)
  } finally {
    closeSync(descriptor)
  }
}
