// Keeps the navigation usable when a page fails to render.
import { Component, type ReactNode } from 'react';
import { ErrorState } from '../components/states.tsx';

interface Props {
  /** The error is cleared when this changes. */
  readonly resetKey: string;
  readonly children: ReactNode;
}

export class ErrorBoundary extends Component<Props, { error: Error | null }> {
  override state: { error: Error | null } = { error: null };

  static getDerivedStateFromError(error: Error): { error: Error } {
    return { error };
  }

  override componentDidUpdate(previous: Props): void {
    if (this.state.error && previous.resetKey !== this.props.resetKey) this.setState({ error: null });
  }

  override render(): ReactNode {
    const { error } = this.state;
    if (error === null) return this.props.children;
    return <ErrorState title="Cannot show this page" error={error} onRetry={() => location.reload()} />;
  }
}
