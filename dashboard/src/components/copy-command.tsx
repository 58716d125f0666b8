// A shell command with a button that copies it.
import { ActionIcon } from '@mantine/core';
import { useTimeout } from '@mantine/hooks';
import { Check, Copy } from 'lucide-react';
import { useRef, useState } from 'react';

export function CopyCommand({ command }: { readonly command: string }) {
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
    <div className="copy-command">
      <code ref={code}>{command}</code>
      <ActionIcon variant="default" aria-label={label} title={label} onClick={copy}>
        {isCopied ? <Check size={15} /> : <Copy size={15} />}
      </ActionIcon>
    </div>
  );
}
