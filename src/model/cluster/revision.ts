/** The Raft index of the write. `0` in `expect`: the key must not exist. */
export type Revision = number
