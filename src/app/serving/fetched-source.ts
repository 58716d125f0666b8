// A view of the source that never contacts the remote, for callers that must not cause a fetch.
import { Fault } from '../../core/fault.ts';
import type { Source } from '../../ports/source.ts';

/** Its `fetch` returns the tip of the last fetch. */
export function useLastFetch(source: Source): Source {
  const fetch = async (): Promise<string> => {
    const tip = await source.tip();
    if (tip === null) throw new Fault('GIT_UNREACHABLE', 'the controller has not fetched the source yet');
    return tip;
  };
  return new Proxy(source, {
    get(target, name) {
      if (name === 'fetch') return fetch;
      const member: unknown = Reflect.get(target, name);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}
