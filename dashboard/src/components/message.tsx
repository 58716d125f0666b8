// Shows a message of the controller, with the names that it quotes in backticks set as code.
import { shortenIds } from '../status/labels.ts';

export function Message({ text }: { readonly text: string }) {
  return [...shortenIds(text).matchAll(/`([^`\n]+)`|[^`]+|`/g)].map(({ 0: part, 1: quoted, index }) =>
    quoted === undefined ? (
      part
    ) : (
      <code key={index} className="mono">
        {quoted}
      </code>
    ),
  );
}
