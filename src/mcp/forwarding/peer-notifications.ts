import type { ClientWord, ClientWords } from '../calls/call.ts'
import type { WordLinks } from '../calls/control-messages.ts'
import { lossNotice } from '../calls/loss-notice.ts'
import type { CloseBox, NotificationQueues, MailOpening } from '../calls/notification-queues.ts'
import type { ClusterMailroom, MailLinks } from '../calls/notification-router.ts'
import type { Log } from '../../std/log/log.ts'
import type { Clock } from '../../std/clock.ts'
import { Paced } from '../../std/paced.ts'
import type { NodeId, SessionId } from '../../model/ids.ts'
import { encodeMailMessage } from './notification-codec.ts'
import type { MailMessage } from './notification-codec.ts'
import { encodeWord } from './control-codec.ts'
import type { SaidWord } from './control-codec.ts'
import type { EncodedFrame, LaneSender } from '../../net/peers/lane-sender.ts'
import { WaitingWords } from './pending-control-messages.ts'

/**
 * Mail and clients' words between nodes: opens the boxes of this node to peers, and theirs to this node's mailroom. A peer
 * that does not take mail as fast as it comes is told once that it is behind, and opens the box again where it stands. What
 * a client says for a node to which there is no link waits for the next one.
 */
export class PeerMail implements MailLinks, WordLinks {
  readonly #options: PeerMailOptions
  /** With the generation of the process that the link leads to. */
  readonly #peers = new Map<NodeId, number>()
  /** How to close the boxes that peers read, by the peer's number of its reading; as many as there are sessions. */
  readonly #opened = new Map<NodeId, Map<number, CloseBox>>()
  readonly #waiting: WaitingWords
  readonly #dropped: Paced
  readonly #counters = { wordsDropped: 0, mailsDropped: 0, peersBehind: 0 }

  constructor(options: PeerMailOptions) {
    this.#options = options
    this.#waiting = new WaitingWords({ clock: options.clock, dropped: (node, frame) => this.#drop(node, frame) })
    this.#dropped = new Paced(options.clock)
  }

  get counters(): Readonly<PeerMailCounters> {
    return this.#counters
  }

  nodes(): Iterable<NodeId> {
    return this.#peers.keys()
  }

  open(node: NodeId, reading: number, opening: MailOpening): void {
    this.#send(node, { kind: 'mail-open', reading, ...opening })
  }

  close(node: NodeId, reading: number, arrived: number | null): void {
    this.#send(node, { kind: 'mail-close', reading, arrived })
  }

  say(node: NodeId, session: SessionId, word: ClientWord): void {
    this.#say(node, encodeWord({ session, word }))
  }

  sayToAll(session: SessionId, word: ClientWord): void {
    const frame = encodeWord({ session, word })
    for (const node of [...this.#peers.keys(), ...this.#waiting.nodes()]) this.#say(node, frame)
  }

  peerOpened(peer: NodeId, generation: number): void {
    this.#peers.set(peer, generation)
    for (const frame of this.#waiting.returned(peer, generation)) this.#say(peer, frame)
    this.#options.mailroom().linked(peer)
  }

  peerClosed(peer: NodeId): void {
    const generation = this.#peers.get(peer)
    this.#peers.delete(peer)
    if (generation !== undefined) this.#waiting.lost(peer, generation)
    const opened = this.#opened.get(peer)
    this.#opened.delete(peer)
    for (const close of opened?.values() ?? []) close()
  }

  receiveWord({ session, word }: SaidWord): void {
    this.#options.words.say(session, word)
  }

  receiveMail(peer: NodeId, message: MailMessage): void {
    const mailroom = this.#options.mailroom()
    switch (message.kind) {
      case 'mail-open':
        return this.#openBox(peer, message.reading, message)
      case 'mail-close':
        this.#opened.get(peer)?.get(message.reading)?.(message.arrived ?? undefined)
        this.#opened.get(peer)?.delete(message.reading)
        return
      case 'mail-opened':
        return mailroom.opened(peer, message.reading, message.position)
      case 'mail':
        return mailroom.mail(peer, message.reading, message)
      case 'mail-behind':
        return mailroom.behind(peer, message.reading)
      case 'mail-displaced':
        return mailroom.displaced(message.reading)
    }
  }

  #say(node: NodeId, frame: EncodedFrame): void {
    const { sender } = this.#options
    if (frame.payload.length > sender.payloadBytesMax) this.#drop(node, frame)
    else if (!sender.isOpen(node)) this.#waiting.add(node, frame, this.#peers.get(node))
    else if (!sender.sendWithin(node, frame)) this.#drop(node, frame)
  }

  #drop(node: NodeId, { payload }: EncodedFrame): void {
    this.#counters.wordsDropped += 1
    // Clients choose to which node they answer, and how often.
    const count = this.#dropped.count()
    if (count !== null) this.#options.log.warn('client-word-dropped', { peer: node, bytes: payload.length, count })
  }

  #openBox(peer: NodeId, reading: number, opening: MailOpening): void {
    const opened = this.#opened.get(peer) ?? new Map<number, CloseBox>()
    this.#opened.set(peer, opened)
    opened.get(reading)?.()
    opened.delete(reading)
    let epoch = 0
    let isOver = false
    const over = (message: MailMessage): void => {
      isOver = true
      opened.delete(reading)
      this.#send(peer, message)
    }
    const close = this.#options.boxes.open(opening, {
      at: (position) => {
        epoch = position.epoch
        this.#send(peer, { kind: 'mail-opened', reading, position })
      },
      mail: (mail) => {
        const { sender } = this.#options
        let frame = encodeMailMessage({ kind: 'mail', reading, epoch, mail })
        if (frame.payload.length > sender.payloadBytesMax) {
          this.#counters.mailsDropped += 1
          frame = encodeMailMessage({ kind: 'mail', reading, epoch, mail: { ...mail, message: lossNotice } })
        }
        if (sender.sendIfRoom(peer, frame)) return true
        this.#counters.peersBehind += 1
        over({ kind: 'mail-behind', reading })
        return false
      },
      displaced: () => over({ kind: 'mail-displaced', reading }),
    })
    if (!isOver) opened.set(reading, close)
  }

  #send(peer: NodeId, message: MailMessage): void {
    this.#options.sender.send(peer, encodeMailMessage(message))
  }
}

export type PeerMailOptions = {
  readonly sender: LaneSender
  /** Of this node. */
  readonly boxes: Pick<NotificationQueues, 'open'>
  /** What clients of other nodes say to this one. */
  readonly words: ClientWords
  /** Known once there is a link at all: the mailroom reads over this. */
  mailroom(): Pick<ClusterMailroom, 'linked' | 'opened' | 'mail' | 'behind' | 'displaced'>
  readonly log: Log
  readonly clock: Pick<Clock, 'monotonic'>
}

/** Mail too large for a frame, words that could not be sent. */
export type PeerMailCounters = { wordsDropped: number; mailsDropped: number; peersBehind: number }
