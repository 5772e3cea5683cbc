/**
 * When tools and prompts are prefixed as `{server}__{name}` on an endpoint with several servers: always, only when
 * names collide, or never (in which case only one of the colliding names is listed).
 */
export const namings = ['always', 'conditional', 'never'] as const
export type Naming = (typeof namings)[number]
