// A shell command with a button that copies it.
import { ActionIcon } from '@mantine/core';
import { useTimeout } from '@mantine/hooks';
import { Check, Copy } from 'lucide-react';
import { useRef, useState } from 'react';

interface Props {
  readonly command: string;
  /** Set for a command within a sentence. */
  readonly isInline?: boolean;
}

export function CopyCommand({ command, isInline = false }: Props) {
  const code = useRef<HTMLElement>(null);
  const [isCopied, setCopied] = useState(false);
  const reset = useTimeout(() => setCopied(false), 2_000);
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(command);
    } catch {
      // Browsers offer the clipboard API only over HTTPS and on loopback.
      getSelection()?.selectAllChildren(code.current!);
      if (!document.execCommand('copy')) return;
    }
    setCopied(true);
    reset.start();
  };
  const label = isCopied ? 'Copied' : 'Copy the command';
  return (
    <span className={isInline ? 'copy-command-inline' : 'copy-command'}>
      <code ref={code} className={isInline ? 'mono' : undefined}>
        {command}
      </code>
      <ActionIcon variant="default" size={isInline ? 24 : 'md'} aria-label={label} title={label} onClick={copy}>
        {isCopied ? <Check size={15} /> : <Copy size={15} />}
      </ActionIcon>
    </span>
  );
}
