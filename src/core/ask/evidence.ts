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
  /** Set if the page needs what a copy lacks, such as a certificate or another server. */
  readonly isDeadEnd?: true;
  /** Set for a gateway's error, if the stack's settings name services of other stacks that the copy lacks. */
  readonly lacksUpstream?: true;
  /** Set if the page reports an error or has turned blank, although its status is 200. */
  readonly isErrorPage?: true;
  /** Set if the page only says that the application is starting, although its status is 200. */
  readonly isStartNotice?: true;
  /** Set if a page with the status 403 offers to sign in. */
  readonly isSignIn?: true;
  /** The host name that was sent. Absent in the results of older versions. */
  readonly host?: string;
  /** The path that was asked for, if Windlass chose it because `/` proved nothing. */
  readonly guessedPath?: string;
  /** Describes a page with the status 200. Its words are from a fixed list, such as "error" and "setup". */
  readonly page?: {
    /** The size of the part that was read. */
    readonly bytes: number;
    /** The words in the title and the last path. Absent if the answer was kept for a comparison on other data. */
    readonly titleWords?: readonly string[];
    /** The words in the text, if the page is only a short notice. */
    readonly noticeWords: readonly string[];
  };
  /** Counts those of the page's own scripts and styles that were asked for. */
  readonly assets?: { readonly loaded: number; readonly missing: number };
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
  /** Set if there was no answer because the port now listens only on loopback. */
  readonly isOnLoopback?: true;
  /**
   * `same` and `changed` are good answers, and `changed` has another status, path or port than before. `new` is a good
   * answer where there was none. `unproven` says nothing about the update, as with two refusals or two server errors.
   * `failed` is an answer that has turned into an error, a refusal, an installer or silence, or into "not found" for a
   * path that the stack names.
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

export const hasLostAssets = ({ assets: before }: Answer, { assets: after }: Answer): boolean =>
  before !== undefined && after !== undefined && after.missing > before.missing && after.loaded < before.loaded;

/** Such as "web:80 answered 200, as before". */
export function describeAnswer({ service, path, before, after, verdict, isOnLoopback }: ComparedAnswer): string {
  const request = path === '/' ? '' : ` for ${path}`;
  const asked = URL.parse(path, 'http://localhost')?.pathname;
  const format = (answer: Answer): string =>
    [
      answer.status,
      answer.isInstaller && 'with an installer',
      answer.isStartNotice && 'with a notice that it is starting',
      answer.isErrorPage && (answer.page?.bytes === 0 ? 'with a blank page' : 'with an error page'),
      answer === after && before && hasLostAssets(before, answer) && 'with missing scripts or styles',
      answer.isDeadEnd && (answer.status === 400 ? 'without a certificate' : 'with a redirect that cannot be followed'),
      answer.lacksUpstream && 'without its upstreams in other stacks',
      answer.isLoop && 'in a circle of redirects',
      answer.path !== asked && `at ${answer.path}`,
    ]
      .filter(Boolean)
      .join(' ');
  const now = after
    ? `${service}:${after.port} answered ${format(after)}${request}`
    : `${service} gave no HTTP answer${request}`;
  if (!before) return now;
  if (isOnLoopback) return `${now}, because port ${before.port} now listens only on loopback`;
  const isSamePort = before.port === after?.port;
  if (verdict === 'same' || (isSamePort && format(before) === format(after))) return `${now}, as before`;
  return `${now}, but ${format(before)}${isSamePort ? '' : ` on port ${before.port}`} before`;
}
