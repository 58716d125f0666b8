// Names the repository and the branch that the controller follows, and its last fetch.
import type { SourceStatus } from '../../../../src/app/serving/serving.ts';
import { useApi } from '../../api/queries.ts';
import { RelativeTime } from '../../components/relative-time.tsx';

/** A fetch that finds nothing new causes no event. */
const POLL_MS = 10_000;

export function SourceLine() {
  const { data } = useApi<SourceStatus>('source', { pollMs: POLL_MS });
  if (!data) return null;
  const { url, ref, tip, fetchedAtMs } = data;
  return (
    <span className="wrap-anywhere">
      Repository <span className="mono">{url}</span>, {ref.startsWith('refs/tags/') ? 'tag' : 'branch'}{' '}
      <span className="mono">{ref.replace(/^refs\/(?:heads|tags)\//, '')}</span>
      {tip && (
        <>
          , newest commit{' '}
          <span className="mono" title={tip.subject}>
            {tip.id.slice(0, 7)}
          </span>
        </>
      )}
      {fetchedAtMs === null ? (
        ', not fetched since the controller started'
      ) : (
        <>
          , last fetched <RelativeTime ms={fetchedAtMs} />
        </>
      )}
    </span>
  );
}
