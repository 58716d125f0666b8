// What the verdict of a rehearsal or a drill rests on.

/** How a service answered a request, after its redirects. It holds no body and no query, which may be users' data. */
export interface Answer {
  /** The port in the container. */
  readonly port: number;
  readonly status: number;
  /** The path at which the redirects ended. */
  readonly path: string;
  /** Set if the port speaks TLS. */
  readonly isTls?: true;
  /** Set if the page is the application's installer, which it shows when it finds no data. */
  readonly isInstaller?: true;
  /** Set if the redirects lead in a circle. */
  readonly isLoop?: true;
}

/** The answers of one service to the same request, before and after an update. */
export interface ComparedAnswer {
  readonly service: string;
  /** The path that was asked for. */
  readonly path: string;
  /** The answer of the old version, or in a drill that of an earlier copy. Null if there was none. */
  readonly before: Answer | null;
  /** Null if there was no answer in HTTP. */
  readonly after: Answer | null;
  /**
   * `same` and `changed` are good answers, and `changed` has another status, path or port than before. `new` is a good
   * answer where there was none. `unproven` is a server error or an installer that is no worse than before, or a new
   * circle of redirects, so it says nothing about the update. `failed` is a good answer that has turned into one of those, into silence, or
   * into "not found" for a path that the stack names.
   */
  readonly verdict: 'same' | 'changed' | 'new' | 'unproven' | 'failed';
}

export interface Evidence {
  /** Whether `test` hooks ran and passed. */
  readonly hasTests: boolean;
  /** The services whose healthcheck passed. */
  readonly healthchecks: readonly string[];
  /** Leaves out the services that speak no HTTP. */
  readonly answers: readonly ComparedAnswer[];
}

export const isGoodAnswer = ({ verdict }: ComparedAnswer): boolean => verdict !== 'unproven' && verdict !== 'failed';

/** Such as "web:80 answered 200, as before". */
export function describeAnswer({ service, path, before, after, verdict }: ComparedAnswer): string {
  const request = path === '/' ? '' : ` for ${path}`;
  const asked = URL.parse(path, 'http://localhost')?.pathname;
  const format = (answer: Answer): string =>
    [
      answer.status,
      answer.isInstaller && 'with an installer',
      answer.isLoop && 'in a circle of redirects',
      answer.path !== asked && `at ${answer.path}`,
    ]
      .filter(Boolean)
      .join(' ');
  const now = after
    ? `${service}:${after.port} answered ${format(after)}${request}`
    : `${service} gave no HTTP answer${request}`;
  if (!before) return now;
  const isSamePort = before.port === after?.port;
  if (verdict === 'same' || (isSamePort && format(before) === format(after))) return `${now}, as before`;
  return `${now}, but ${format(before)}${isSamePort ? '' : ` on port ${before.port}`} before`;
}
