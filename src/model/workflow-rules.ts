/** The alert rules that need the records of workflows. */
export const workflowRules = [
  'webhook_run_failed',
  'delivery_lost',
  'schedule_skipped',
  'items_failed',
  'keys_failed',
] as const
