import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Failure } from "../api";
import { Search } from "../controls";
import { count, plural } from "../format";
import { type Poll, usePoll } from "../poll";
import { amend } from "../route";
import { type Column, Pager, type Selection, Table } from "../table";
import type { Page } from "../types";
import { Empty, Loaded } from "../ui";

export interface Pages<T> extends Poll<Page<T>> {
  wanted: string; // the API path for the current route
  sort: string;
  reverse: boolean;
}

/** useLastPage goes to a list's last page if the list has shrunk, and lost the page that was shown. */
export function useLastPage({ failure }: Poll<unknown>, go = (page: number) => amend({ page: String(page) })): void {
  useEffect(() => {
    const [, last] = /^page out of range\D*(\d+)/.exec(failure?.message ?? "") ?? [];
    if (last) go(+last);
  }, [failure]);
}

/** usePages polls one page of a list. The route gives the page number, the sort order and the name filter. */
export function usePages<T>(list: string, query: URLSearchParams, more: Record<string, string> = {}): Pages<T> {
  const sort = query.get("sort") ?? more.sort ?? "";
  const reverse = query.get("reverse") === "true";
  const wanted = `${list}?${new URLSearchParams({
    ...more,
    page: query.get("page") ?? "1",
    page_size: "50",
    name: query.get("name") ?? "",
    use_regex: String(query.get("regex") === "true"),
    sort,
    sort_reverse: String(reverse),
  })}`;
  const poll = usePoll<Page<T>>(wanted);
  useLastPage(poll);
  return { ...poll, wanted, sort, reverse };
}

/** NameFilter filters a list by a part of the name, or by a regular expression. The broker does the filtering. */
export function NameFilter({ query }: { query: URLSearchParams }) {
  const regex = query.get("regex") === "true";
  return (
    <>
      <Search
        placeholder={regex ? "^orders\\.(eu|us)$" : "Filter by name"}
        aria-label="Filter by name"
        value={query.get("name") ?? ""}
        set={(text) => amend({ name: text, page: "" })}
      />
      <label class="check" title="The filter is a regular expression, and ignores case">
        <input
          type="checkbox"
          checked={regex}
          onChange={(e) => amend({ regex: e.currentTarget.checked ? "true" : "", page: "" })}
        />
        Regex
      </label>
    </>
  );
}

/** regexFault returns the fault that the broker found in the filter's expression, or "" for any other failure. */
export function regexFault(failure: Failure | undefined): string {
  const fault = /^name is not a regular expression: (?:error parsing regexp: )?(.*)/s.exec(failure?.message ?? "");
  return fault?.[1]?.replace("`(?i)", "`") ?? ""; // The broker adds (?i) to ignore case.
}

/** Paged shows a list that the API returns page by page. */
export function Paged<T>({
  pages,
  title,
  columns,
  rowKey,
  selection,
  note,
  empty,
}: {
  pages: Pages<T>;
  title: string; // in the plural
  columns: Column<T>[];
  rowKey: (row: T) => string;
  selection?: Selection<T>;
  note?: ComponentChildren;
  empty: (page: Page<T>) => ComponentChildren;
}) {
  const fault = regexFault(pages.failure);
  if (fault) {
    return (
      <div role="alert">
        <Empty title="The filter is not a valid regular expression.">
          <code>{fault}</code>
          <br />
          Correct it, or turn off “Regex” to search for the text itself.
        </Empty>
      </div>
    );
  }
  return (
    <Loaded poll={pages}>
      {(page) =>
        page.items.length > 0 ? (
          <>
            <Table
              label={title}
              columns={columns}
              rows={page.items}
              rowKey={rowKey}
              busy={pages.path !== pages.wanted}
              sorting={{
                by: pages.sort,
                reverse: pages.reverse,
                change: (by, reverse) => amend({ sort: by, reverse: reverse ? "true" : "", page: "" }),
              }}
              selection={selection}
            />
            <div class="bar">
              <span class="muted">
                {plural(page.filtered_count, title.toLowerCase().slice(0, -1))}
                {page.filtered_count < page.total_count && ` of ${count(page.total_count)}`}
                {note}
              </span>
              <span class="space" />
              <Pager page={page.page} pages={page.page_count} go={(n) => amend({ page: String(n) }, true)} />
            </div>
          </>
        ) : (
          empty(page)
        )
      }
    </Loaded>
  );
}
