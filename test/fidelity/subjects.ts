/** For each scripted scenario that may differ from a direct connection, its subject in the reference's table. */
export const subjectsOfScenarios: Readonly<Record<string, string>> = {
  'params as the client wrote them': 'Progress tokens',
  'a paginated per-session listing': 'Other capabilities of the client',
  'concurrent server requests with equal ids to several clients': 'Questions of overlapping calls',
  'server requests during a call, and their responses': 'Other requests of the server',
  'client tasks, from creation to result': 'Other requests of the server',
  'server messages outside a call': 'Other messages between calls',
  'notifications of the client': 'Notifications of the client',
  'tasks, from creation to result': 'Unknown tasks',
}
