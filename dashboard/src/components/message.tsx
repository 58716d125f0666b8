// Shows a message of the controller. What it quotes in backticks is set as code, and a command gets a copy button.
import { shortenIds } from '../status/labels.ts';
import { CopyCommand } from './copy-command.tsx';

const COMMAND = /^(?:sudo )?(?:windlass|git|docker|restic|systemctl) \S/;

export function Message({ text }: { readonly text: string }) {
  return [...shortenIds(text).matchAll(/`([^`\n]+)`|[^`]+|`/g)].map(({ 0: part, 1: quoted, index }) => {
    if (quoted === undefined) return part;
    if (COMMAND.test(quoted)) return <CopyCommand key={index} command={quoted} isInline />;
    return (
      <code key={index} className="mono">
        {quoted}
      </code>
    );
  });
}
