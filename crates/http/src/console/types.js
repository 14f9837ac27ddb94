// @ts-check
// The parts of the API's types that the scripts use. Only the type checker reads this file.

/**
 * @typedef {{name: string, state: string, role: string, address: string, is_this: boolean}} Member
 * @typedef {{node: string, cause: string}} MissingNode
 * @typedef {{node: string, entries: number, ms: number}} Lag
 * @typedef {{nodes: string[], up: string[], needed: number, moving?: Record<string, string[]>}} Group
 * @typedef {{name: string, subject: string, severity: string, node: string, text: string}} Alarm
 * @typedef {{severity: string, text: string, alarms: number[]}} Incident
 * @typedef {() => Promise<unknown>} Refresh
 */

/**
 * @typedef {object} Status
 * @property {string} name
 * @property {string} version
 * @property {string} log_level
 * @property {boolean} ready
 * @property {string[]} failures
 * @property {number} uptime_ms
 * @property {?string[]} unreachable
 * @property {string[]} [heard]
 * @property {string[]} [cut_inbound]
 * @property {?string} resp
 * @property {number} clients
 * @property {number} commands
 * @property {number} rows
 * @property {number} bytes
 * @property {number} commits
 * @property {number} conflicts
 * @property {?number} resident_bytes
 * @property {?{age_s: ?number}} backups
 * @property {?{directory: string, log_bytes: number, sync_mean_us: number, sync_longest_us: number, checkpoint_age_s: ?number}} disc
 * @property {{cpu_ms: ?number, cores: number, memory_limit_bytes: ?number, max_memory_bytes: ?number, disc_used_bytes: ?number, disc_total_bytes: ?number}} resources
 * @property {?{replicas: number, leaders: number, has_quorum: boolean, elections_won: number, forwarded: number, received: number, lags: Lag[]}} replication
 */

/**
 * The title of a table's column, the content of its cells, and whether that is numeric.
 * @template Row
 * @typedef {[string | Node, (row: Row) => unknown, boolean?][]} Columns
 */

export {};
