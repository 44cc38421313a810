/** A running broker. It ends with `stop()`, or with this process. */
export interface Broker {
  /** `host:port`, for the client's bootstrap servers. */
  readonly address: string;
  /** The URL of the console, unless a setting disables it. */
  readonly console: string | null;
  /** The URL of the schema registry, unless a setting disables it. */
  readonly registry: string | null;
  /** The data directory. */
  readonly data: string;
  readonly pid: number;
  /** Returns the broker's log, also after `stop()`. */
  log(): string;
  /** Stops the broker, and waits until it has removed its data. A second call does nothing. */
  stop(): Promise<void>;
}

/**
 * Starts a broker with settings such as `{ "num.partitions": 3 }`. The program is `$YEOUL`, or `yeoul` on the `PATH`.
 *
 * Rejects if the program is missing, exits, or is not ready within `timeoutMs` (default: a minute). The error contains its log.
 */
export function startBroker(settings?: Record<string, string | number | boolean>, options?: { timeoutMs?: number }): Promise<Broker>;
