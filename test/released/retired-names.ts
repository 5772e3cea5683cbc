/** Released names that are gone because their subject is. Renaming one is a break, and does not belong here. */
export const retiredNames: readonly { reason: string; names: string[] }[] = [
  {
    reason: 'It reported a failed sweep of the answer files. Since 0.3.0, answers are blobs.',
    names: ['log event: answers-not-deleted'],
  },
]
