import { useState } from "preact/hooks";
import { at } from "../../api";
import { Button, Search } from "../../controls";
import { Dialog } from "../../form";
import { plural, size, until } from "../../format";
import { usePoll } from "../../poll";
import { amend, link } from "../../route";
import { type Column, Pager, Table } from "../../table";
import type { Page } from "../../types";
import { Empty, Loaded } from "../../ui";
import { useLastPage } from "../paged";
import { Deletion } from "./deletion";
import { Excerpt, type Message, WholeMessage } from "./message";

interface Branch {
  topic: string;
  below: number;
  message?: Message;
}

const asBranch = (row: Branch | Message): Branch =>
  "below" in row ? row : { topic: row.topic, below: 0, message: row };

const topicsBelow: Column<Branch> = {
  title: "Below",
  number: true,
  cell: (b) => b.below > 0 && plural(b.below, "topic"),
};

/** Tally counts the values of a page that has only a few different ones, so that an odd one stands out. */
function Tally({ rows }: { rows: Branch[] }) {
  const messages = rows.flatMap((b) => b.message ?? []);
  const kinds = [...new Map(messages.map((m) => [m.payload, m])).values()];
  if (messages.length < 10 || kinds.length > 5 || messages.some((m) => m.truncated)) return null;
  return (
    <p class="bar">
      <span class="muted">Values on this page:</span>
      {kinds.map((kind) => {
        const times = messages.filter((m) => m.payload === kind.payload).length;
        return (
          <Button
            key={kind.payload}
            title="Search for this text"
            disabled={kind.payload_encoding === "base64"}
            onClick={() => amend({ search: kind.payload, page: "" }, true)}
          >
            {times} × <Excerpt of={kind} />
          </Button>
        );
      })}
    </p>
  );
}

/** Path links to each level above the shown one. */
function Path({ vhost, under }: { vhost: string; under: string }) {
  const levels = under.split("/").slice(0, -1);
  return (
    <nav class="bar" aria-label="Levels of the topic">
      <a href={link(["devices", "retained", vhost])}>All topics</a>
      {levels.map((level, i) => {
        const to = `${levels.slice(0, i + 1).join("/")}/`;
        return (
          <a key={to} href={link(["devices", "retained", vhost], { under: to })}>
            › {level || "(empty)"}
          </a>
        );
      })}
    </nav>
  );
}

function Opened({ vhost, topic, close }: { vhost: string; topic: string; close: () => void }) {
  const poll = usePoll<Message>(at`mqtt/retained/${vhost}/message?topic=${topic}`);
  return (
    <Dialog title="Retained message" close={close}>
      <Loaded poll={poll}>{(m) => <WholeMessage of={m} />}</Loaded>
    </Dialog>
  );
}

/** Retained shows one level of the tree of topics, or the results of a search. */
export function Retained({ vhost, query }: { vhost: string; query: URLSearchParams }) {
  const [opened, open] = useState<string>();
  const [deleting, setDeleting] = useState<Record<string, string>>();
  const [under = "", filter = "", search = ""] = ["under", "filter", "search"].map((name) => query.get(name) ?? "");
  const isTree = !filter && !search;
  const selected = { filter: filter || (under ? `${under}+/#` : "#"), search };
  const parameters = new URLSearchParams({
    ...(isTree ? { under } : selected),
    page: query.get("page") ?? "1",
    page_size: "50",
  });
  const path = `${at`mqtt/retained/${vhost}`}${isTree ? "/tree" : ""}?${parameters}`;
  const poll = usePoll<Page<Branch | Message>>(path);
  useLastPage(poll);
  const columns: Column<Branch>[] = [
    {
      title: "Topic",
      long: true,
      cell: (b) =>
        b.below > 0 ? (
          <a href={link(["devices", "retained", vhost], { under: `${b.topic}/` })}>{b.topic}/</a>
        ) : (
          b.message?.topic
        ),
    },
    ...(isTree ? [topicsBelow] : []),
    { title: "Value", cell: ({ message: m }) => m && <Excerpt of={m} /> },
    { title: "Size", number: true, medium: true, cell: ({ message: m }) => m && size(m.payload_bytes) },
    { title: "Expires", medium: true, cell: ({ message: m }) => m && (m.expires ? until(m.expires) : "never") },
    {
      title: "Actions",
      number: true,
      cell: ({ message: m }) =>
        m && (
          <div class="actions">
            <Button class="link" onClick={() => open(m.topic)}>
              Show
            </Button>
            <Button class="link" onClick={() => setDeleting({ filter: m.topic })}>
              Delete…
            </Button>
          </div>
        ),
    },
  ];
  return (
    <>
      <div class="bar">
        <Search
          aria-label="Search topics and values"
          placeholder="Search topics and values"
          value={search}
          set={(text) => amend({ search: text, page: "" })}
        />
        <Search
          aria-label="Topic filter"
          placeholder="Filter: home/+/light"
          value={filter}
          set={(text) => amend({ filter: text, under: "", page: "" })}
        />
        {isTree && (
          <Button onClick={() => amend({ filter: selected.filter, page: "" }, true)}>List all values below</Button>
        )}
        <span class="space" />
        {!!poll.data?.filtered_count && <Button onClick={() => setDeleting(selected)}>Delete these…</Button>}
      </div>
      <Path vhost={vhost} under={under} />
      <Loaded poll={poll}>
        {(page) =>
          page.items.length === 0 ? (
            <Empty title="No retained message was found.">You see only the topics that you may read.</Empty>
          ) : (
            <>
              <Tally rows={page.items.map(asBranch)} />
              <div class="stacked dense">
                <Table
                  label="Retained messages"
                  columns={columns}
                  rows={page.items.map(asBranch)}
                  rowKey={(b) => b.topic}
                  busy={poll.path !== path}
                />
              </div>
              <div class="bar">
                <span class="muted">{plural(isTree ? page.total_count : page.filtered_count, "retained message")}</span>
                <span class="space" />
                <Pager page={page.page} pages={page.page_count} go={(n) => amend({ page: String(n) }, true)} />
              </div>
            </>
          )
        }
      </Loaded>
      {opened && <Opened vhost={vhost} topic={opened} close={() => open(undefined)} />}
      {deleting && <Deletion kind="retained" vhost={vhost} selected={deleting} close={() => setDeleting(undefined)} />}
    </>
  );
}
