// Draws a directed graph. The edges are SVG; the nodes are HTML on top of it, so that they can be links and buttons.
import { Graph as Dagre, type EdgeLabel, layout, type Point } from '@dagrejs/dagre';
import { type ReactNode, useEffect, useId, useMemo, useRef } from 'react';

export interface GraphNode {
  readonly id: string;
  readonly width: number;
  readonly height: number;
  readonly content: ReactNode;
}

export interface GraphEdge {
  readonly from: string;
  readonly to: string;
  readonly label: string;
  /** Other edges are drawn thin and dashed. */
  readonly isStrong: boolean;
}

interface Props {
  readonly label: string;
  readonly direction: 'TB' | 'LR';
  /** In the order in which the keyboard and screen readers visit them. */
  readonly nodes: readonly GraphNode[];
  readonly edges: readonly GraphEdge[];
  /** The node that is scrolled into view. */
  readonly focus?: string | undefined;
}

/** Everything that affects the layout. */
interface Shape {
  readonly direction: Props['direction'];
  readonly nodes: readonly Omit<GraphNode, 'content'>[];
  readonly edges: readonly Omit<GraphEdge, 'isStrong'>[];
}

const LABEL_CHARACTER_WIDTH = 6.6;

function computeLayout({ direction, nodes, edges }: Shape) {
  const graph = new Dagre();
  const ranksep = direction === 'TB' ? 28 : 64;
  graph.setGraph({ rankdir: direction, nodesep: 16, edgesep: 14, ranksep, marginx: 6, marginy: 6 });
  for (const { id, width, height } of nodes) graph.setNode(id, { width, height });
  for (const { from, to, label } of edges)
    graph.setEdge(
      from,
      to,
      label ? { width: label.length * LABEL_CHARACTER_WIDTH + 8, height: 16, labelpos: 'c' } : {},
    );
  layout(graph);
  return graph;
}

/** Joins the points with curves that leave and arrive along the graph's direction. */
function toPath([first, ...rest]: readonly Point[], direction: Props['direction']): string {
  let from = first!;
  let path = `M${from.x},${from.y}`;
  for (const to of rest) {
    const [x, y] = [(from.x + to.x) / 2, (from.y + to.y) / 2];
    path +=
      direction === 'TB'
        ? `C${from.x},${y} ${to.x},${y} ${to.x},${to.y}`
        : `C${x},${from.y} ${x},${to.y} ${to.x},${to.y}`;
    from = to;
  }
  return path;
}

/** Dagre ends an edge where it would cross the border on its way to the centre, which may be at a node's side. */
function findPort(
  { x, y, width, height }: Point & { width: number; height: number },
  towards: Point,
  direction: Props['direction'],
): Point {
  const clamp = (value: number, centre: number, size: number) =>
    Math.min(Math.max(value, centre - size / 2 + 18), centre + size / 2 - 18);
  return direction === 'TB'
    ? { x: clamp(towards.x, x, width), y: y + (Math.sign(towards.y - y) * height) / 2 }
    : { x: x + (Math.sign(towards.x - x) * width) / 2, y: clamp(towards.y, y, height) };
}

export function Graph({ label, direction, nodes, edges, focus }: Props) {
  const markerId = useId();
  const viewport = useRef<HTMLElement>(null);
  // Live data arrives every second, but the shape rarely changes, and a layout is expensive.
  const shape = JSON.stringify({
    direction,
    nodes: nodes.map(({ id, width, height }) => ({ id, width, height })),
    edges: edges.map(({ from, to, label }) => ({ from, to, label })),
  } satisfies Shape);
  const graph = useMemo(() => computeLayout(JSON.parse(shape)), [shape]);
  const { width, height } = graph.graph();

  useEffect(() => {
    const node = focus === undefined ? undefined : graph.node(focus);
    const view = viewport.current;
    if (!node || !view) return;
    const isVisible = (centre: number, size: number, start: number, length: number) =>
      centre - size / 2 >= start && centre + size / 2 <= start + length;
    if (!isVisible(node.x, node.width, view.scrollLeft, view.clientWidth))
      view.scrollLeft = node.x - view.clientWidth / 2;
    if (!isVisible(node.y, node.height, view.scrollTop, view.clientHeight))
      view.scrollTop = node.y - view.clientHeight / 2;
  }, [graph, focus]);

  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll the region
    <section ref={viewport} className="graph" aria-label={label} tabIndex={0}>
      <div style={{ width, height }}>
        <svg width={width} height={height} aria-hidden="true">
          {['strong', 'weak'].map((kind) => (
            <marker
              key={kind}
              id={markerId + kind}
              data-edge={kind}
              viewBox="0 0 8 8"
              refX="8"
              refY="4"
              markerWidth="8"
              markerHeight="8"
              markerUnits="userSpaceOnUse"
              orient="auto"
            >
              <polygon points="0,0 8,4 0,8" />
            </marker>
          ))}
          {edges.map(({ from, to, label, isStrong }) => {
            const { points = [], x, y }: EdgeLabel = graph.edge(from, to);
            const bends = points.slice(1, -1);
            const route = [
              findPort(graph.node(from), bends[0]!, direction),
              ...bends,
              findPort(graph.node(to), bends.at(-1)!, direction),
            ];
            const kind = isStrong ? 'strong' : 'weak';
            return (
              <g key={`${from} ${to}`} data-edge={kind}>
                <path d={toPath(route, direction)} markerEnd={`url(#${markerId}${kind})`} />
                {label && (
                  <text x={x} y={y}>
                    {label}
                  </text>
                )}
              </g>
            );
          })}
        </svg>
        <ol>
          {nodes.map(({ id, width, height, content }) => (
            <li
              key={id}
              style={{ width, height, left: graph.node(id).x - width / 2, top: graph.node(id).y - height / 2 }}
            >
              {content}
            </li>
          ))}
        </ol>
      </div>
    </section>
  );
}
