/** Line icons on a 24 by 24 grid. */
import type { VNode } from 'preact'

const circle = (x: number, y: number, r: number): string =>
  `M${x - r} ${y}a${r} ${r} 0 1 0 ${2 * r} 0a${r} ${r} 0 1 0 ${-2 * r} 0`

const paths = {
  cluster: `${circle(12, 5.5, 3)}${circle(5, 18, 3)}${circle(19, 18, 3)}M10.5 8.2l-4 7M13.5 8.2l4 7M8 18h8`,
  overview: 'M4 4h6v9H4zM14 4h6v4h-6zM14 12h6v8h-6zM4 17h6v3H4z',
  servers: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.1M8 17h.1',
  tools: 'M3 5h18v14H3zM7 9l3 3-3 3M13 15h4',
  workflows: 'M3 9h6v6H3zM16 3h5v6h-5zM16 15h5v6h-5zM9 12h3M16 6h-4v12h4',
  runs: `${circle(12, 12, 9)}M10 9l5 3-5 3z`,
  history: 'M4 4v16h16M8 15l4-6 3 3 5-6',
  usage: 'M6 20v-8M12 20V4M18 20V9',
  capacity: 'M5 19a9 9 0 1 1 14 0zM12 14l4-5',
  audit: 'M5 3h14v18H5zM9 8h6M9 12h6M9 16h3',
  calls: 'M4 8h15M15 4l4 4-4 4M20 16H5M9 12l-4 4 4 4',
  approvals: `${circle(12, 12, 9)}M8 12l3 3 5-6`,
  connections: 'M9 3v4M15 3v4M6 7h12v4a6 6 0 0 1-12 0zM12 17v4',
  credentials: 'M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3',
  keys: `${circle(8, 15, 4)}M11 12l8-8M16 7l3 3`,
  groups: 'M12 4l9 5-9 5-9-5zM3 14l9 5 9-5',
  resources: 'M6 3h8l5 5v13H6zM14 3v5h5',
  prompts: 'M4 5h16v11H10l-4 4v-4H4z',
  sessions: `${circle(12, 8, 4)}M5 20a7 6 0 0 1 14 0`,
  data: 'M4 5h16v14H4zM4 12h16M10 5v14',
  tokens: 'M3 7h18v3a2 2 0 0 0 0 4v3H3v-3a2 2 0 0 0 0-4zM14 7v10',
  settings: `M4 8h3M11 8h9M4 16h9M17 16h3${circle(9, 8, 2)}${circle(15, 16, 2)}`,
  menu: 'M4 6h16M4 12h16M4 18h16',
  theme: `${circle(12, 12, 8)}M12 4v16M15 5v14M18 7v10`,
  exit: 'M10 4H5v16h5M10 12h10M16 8l4 4-4 4',
  good: 'M5 13l5 5 9-11',
  warn: 'M12 4l9 16H3zM12 11v3M12 17v.1',
  bad: 'M6 6l12 12M18 6L6 18',
  busy: `${circle(12, 12, 9)}M12 7v5l3 2`,
  pause: 'M8 5v14M16 5v14',
  undo: 'M9 4L4 9l5 5M4 9h10a5.5 5.5 0 0 1 0 11h-3',
  dash: 'M5 12h14',
  idle: circle(12, 12, 6),
}

export type IconName = keyof typeof paths

export function Icon({ name }: { name: IconName }): VNode {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  )
}
