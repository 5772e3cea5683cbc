/** Maximum groups per server, and maximum name length in UTF-16 units. All nodes must agree on both. */
export const groupsMax = 64
export const groupLengthMax = 64
