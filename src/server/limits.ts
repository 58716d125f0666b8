// The server's limits. docs/reference/api.md names those that a client meets first.

export interface Rate {
  readonly perSecond: number;
  readonly burst: number;
}

export interface TimeShare {
  /** The part of the controller's thread, from 0 to 1. */
  readonly share: number;
  /** The work that may run at full speed after a quiet time. */
  readonly burstMs: number;
}

export interface Limits {
  /** The largest request body. The webhook has a limit of its own. */
  readonly bodyBytes: number;
  readonly headerBytes: number;
  /** The time to send the headers, and to finish a TLS handshake. */
  readonly headersMs: number;
  /** The time to send the whole request. */
  readonly requestMs: number;
  /** A client that accepts no part of its response for this long is disconnected. */
  readonly stalledMs: number;
  /** The rate of requests for each pair of token and client address. */
  readonly tokenRate: Rate;
  /** For the failed authentications of each client address. */
  readonly failureRate: Rate;
  /** The share of the controller's time for all requests with a valid token or session together. */
  readonly callerTime: TimeShare;
  /** The share of time for each other kind of request: refused ones, health checks, webhooks and dashboard files. */
  readonly anonymousTime: TimeShare;
  readonly connections: number;
  /** Authenticated requests in progress, streams included. */
  readonly requests: number;
  readonly streams: number;
  /** The unsent data at which a stream's client is disconnected. */
  readonly streamBufferBytes: number;
  /** The dashboard takes a few missed heartbeats for an outage. */
  readonly heartbeatMs: number;
}

const KIB = 1024;
const MIB = 1024 * KIB;

export const LIMITS: Limits = {
  bodyBytes: 64 * KIB,
  headerBytes: 16 * KIB,
  headersMs: 10_000,
  requestMs: 30_000,
  stalledMs: 30_000,
  tokenRate: { perSecond: 50, burst: 300 },
  failureRate: { perSecond: 5, burst: 100 },
  callerTime: { share: 0.25, burstMs: 500 },
  anonymousTime: { share: 0.05, burstMs: 200 },
  connections: 512,
  requests: 384,
  streams: 100,
  streamBufferBytes: 2 * MIB,
  heartbeatMs: 2_000,
};
