// The addresses of RabbitMQ's page that have another path here, or no view.
import type { ComponentChildren } from "preact";
import { link } from "./route";

/** ownPath returns the path of the view that shows what RabbitMQ shows at a path. */
export function ownPath(path: string[]): string[] {
  const [first = "queues", ...rest] = path;
  // Without a name, the API would answer the view of one object with a list.
  if (["queues", "exchanges"].includes(first) && !rest[1]) return [first];
  if (["shovels", "dynamic-shovels", "federation", "federation-upstreams"].includes(first)) return ["links", ...rest];
  if (first === "nodes") return ["cluster", ...rest];
  // These paths also name a virtual host or a node, which the views here don't need.
  if (first === "stream" && rest[0] === "connections") return ["connections", ...rest.slice(2)];
  if (first === "traces" && rest.length !== 2) return ["traces", ...rest.slice(2)];
  return [first, ...rest];
}

const noErlang: [string, ComponentChildren] = [
  "MirrorMQ has no Erlang processes or tables.",
  <>
    <a href={link(["cluster"])}>Cluster</a> shows each broker's memory.
  </>,
];

/** withoutView says why a path has no view, by the path's first part. */
export const withoutView = new Map<string, [title: string, advice: ComponentChildren]>([
  ["feature-flags", ["MirrorMQ has no feature flags to enable.", "A new feature starts once all brokers have it."]],
  ["deprecated-features", ["MirrorMQ has no deprecated features.", "There is nothing to permit or deny."]],
  ["top", noErlang],
  ["process", noErlang],
  [
    "stream",
    [
      "The page has no form for super streams.",
      <>
        Run <code>rabbitmq-streams add_super_stream NAME</code>. The partitions appear under{" "}
        <a href={link(["queues"])}>Queues</a>.
      </>,
    ],
  ],
]);
