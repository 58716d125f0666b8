// The page of one stack.
import { Page } from '../components/page.tsx';

export default function StackPage({
  id,
  tab,
  item,
}: {
  readonly item: string | undefined;
  readonly id: string;
  readonly tab: string | undefined;
}) {
  return <Page title={id} description={item ?? tab} />;
}
