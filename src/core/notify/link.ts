// Chooses the page of the dashboard that a message links to.
import type { Draft } from './problem.ts';

export function toDashboardLink(publicUrl: string, draft: Draft): string {
  return `${publicUrl.replace(/\/+$/, '')}/#/${selectPage(draft)}`;
}

function selectPage({ topic, reason, stack, request }: Draft): string {
  if (reason === 'Removed' || reason === 'Uninstalled') return '';
  if (request !== undefined) return `requests/${encodeURIComponent(request)}`;
  if (stack !== undefined) return `stacks/${encodeURIComponent(stack)}${topic === 'job' ? '/jobs' : ''}`;
  return topic === 'node' ? 'nodes' : topic === 'replication' ? 'backups' : '';
}
