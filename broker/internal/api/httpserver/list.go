package httpserver

import (
	"io"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

const (
	defaultPageSize = 100
	maxPageSize     = 500
	// maxFilter limits the regular expression of a name filter, both in bytes and in steps (package
	// pattern defines a step). filterTime is the timeout for filtering and sorting a list.
	maxFilter  = 1000
	filterTime = 5 * time.Second
)

// page is RabbitMQ's envelope around one page of a list.
type page struct {
	FilteredCount int `json:"filtered_count"`
	ItemCount     int `json:"item_count"`
	Items         any `json:"items"`
	Page          int `json:"page"`
	PageCount     int `json:"page_count"`
	PageSize      int `json:"page_size"`
	TotalCount    int `json:"total_count"`
}

// writeList responds with a view (the JSON form) of each item. The parameter ?sort orders the items by
// a field, and ?columns selects fields. With ?page=N (and optionally ?page_size, ?name and ?use_regex),
// the response is one page of the items whose name matches, in RabbitMQ's envelope. writeList modifies
// the slice that it is given.
func writeList[T, V any](w http.ResponseWriter, r *http.Request, items []T, name func(*T) string, view func(*T) V) {
	writeUnsorted(w, r, items, nil, name, view)
}

// writeUnsorted is like writeList, but sorts the items with the comparison function, unless that
// function is nil. If the request has ?page but no ?sort, only the items of that page are sorted.
// REQUIRES: no two items compare equal.
func writeUnsorted[T, V any](w http.ResponseWriter, r *http.Request, items []T, compare func(a, b T) int, name func(*T) string, view func(*T) V) {
	order, ok := orderOf(w, r)
	if !ok {
		return
	}
	shouldAbort := abortCheck(r)
	// arrange puts items[first:last] into the requested order.
	arrange := func(items []T, first, last int) bool {
		switch {
		case compare == nil:
		case order.path != nil:
			base.Sort(items, compare)
		case order.reverse:
			sortRange(items, len(items)-last, len(items)-first, compare)
		default:
			sortRange(items, first, last, compare)
		}
		return sorted(items, order, view, shouldAbort)
	}
	if !r.URL.Query().Has("page") {
		if !arrange(items, 0, len(items)) {
			tooSlow(w)
			return
		}
		writeParts(w, r, slices.Chunk(items, listPart), view)
		return
	}
	wanted, ok := pageOf(w, r)
	if !ok {
		return
	}
	filtered := items[:0]
	for i := range items {
		if shouldAbort(i) {
			tooSlow(w)
			return
		}
		if wanted.name(name(&items[i])) {
			filtered = append(filtered, items[i])
		}
	}
	first, last, ok := wanted.cut(w, len(filtered))
	if !ok {
		return
	}
	if !arrange(filtered, first, last) {
		tooSlow(w)
		return
	}
	wanted.write(w, narrowedViews(r, filtered[first:last], view), last-first, len(filtered), len(items))
}

// listPart is how many items of a long list are in memory at a time, as views and as JSON.
const listPart = 500

// writeParts responds with the items of all parts, as one list.
func writeParts[T, V any](w http.ResponseWriter, r *http.Request, parts iter.Seq[[]T], view func(*T) V) {
	isFirst := true
	setJSONHeaders(w)
	_, _ = io.WriteString(w, "[") // An error means that the client is gone.
	for part := range parts {
		if len(part) == 0 {
			continue
		}
		if !isFirst {
			_, _ = io.WriteString(w, ",")
		}
		isFirst = false
		list := marshal(narrowedViews(r, part, view))
		_, _ = w.Write(list[1 : len(list)-1])
	}
	_, _ = io.WriteString(w, "]")
}

// abortCheck returns a function that reports whether the caller should give up at item i. The caller
// should give up once filterTime has passed or the client is gone. It looks often, because a
// lookahead without an anchor is tried at each position of a name.
func abortCheck(r *http.Request) (shouldAbort func(i int) bool) {
	latest := time.Now().Add(filterTime)
	return func(i int) bool { return i%4 == 3 && (r.Context().Err() != nil || time.Now().After(latest)) }
}

// wantedPage is the page that a request asks for.
type wantedPage struct {
	number, size int
	name         func(string) bool // reports whether an item's name matches the filter
}

// pageOf parses the request's paging parameters. On failure it writes the error response.
func pageOf(w http.ResponseWriter, r *http.Request) (p wantedPage, ok bool) {
	q := r.URL.Query()
	var err, sizeErr error
	p.number, err = positive(q.Get("page"), 1)
	p.size, sizeErr = positive(q.Get("page_size"), defaultPageSize)
	if err != nil || sizeErr != nil || p.size > maxPageSize {
		writeError(w, http.StatusBadRequest, "invalid_pagination_parameters", "page and page_size must be positive integers, page_size at most "+strconv.Itoa(maxPageSize))
		return p, false
	}
	if p.name, err = nameFilter(q.Get("name"), q.Get("use_regex") == "true"); err != nil {
		badRequest(w, "name is not a regular expression: "+err.Error())
		return p, false
	}
	return p, true
}

func (p *wantedPage) pages(filtered int) int { return max(1, (filtered+p.size-1)/p.size) }

// cut returns the page's index range in the filtered items. If the page does not exist, the method
// writes the error response.
func (p *wantedPage) cut(w http.ResponseWriter, filtered int) (first, last int, ok bool) {
	if pages := p.pages(filtered); p.number > pages {
		writeError(w, http.StatusBadRequest, "page_out_of_range", "page out of range: the number of pages is "+strconv.Itoa(pages))
		return 0, 0, false
	}
	first = (p.number - 1) * p.size
	return first, min(first+p.size, filtered), true
}

func (p *wantedPage) write(w http.ResponseWriter, items any, shown, filtered, all int) {
	writeJSON(w, page{
		FilteredCount: filtered, ItemCount: shown, Items: items,
		Page: p.number, PageCount: p.pages(filtered), PageSize: p.size, TotalCount: all,
	})
}

func tooSlow(w http.ResponseWriter) {
	writeError(w, http.StatusServiceUnavailable, "timeout", "filtering or sorting the list took too long: simplify or omit the parameter ?name, and omit ?sort")
}

// views converts items to their views. It never returns nil, so that an empty list encodes as [].
func views[T, V any](items []T, view func(*T) V) []V {
	out := make([]V, len(items))
	for i := range items {
		out[i] = view(&items[i])
	}
	return out
}

// narrowedViews is like views, but keeps only the fields that ?columns selects.
func narrowedViews[T, V any](r *http.Request, items []T, view func(*T) V) any {
	if columns := columnsOf(r); columns != nil {
		return views(items, func(item *T) narrowed { return narrowed{view(item), columns} })
	}
	return views(items, view)
}

// filter keeps the items for which the callback returns true. It works in place.
func filter[T any](items []T, wanted func(*T) bool) []T {
	kept := items[:0]
	for i := range items {
		if wanted(&items[i]) {
			kept = append(kept, items[i])
		}
	}
	return kept
}

func positive(s string, otherwise int) (int, error) {
	if s == "" {
		return otherwise, nil
	}
	n, err := strconv.Atoi(s)
	if err == nil && n < 1 {
		err = strconv.ErrRange
	}
	return n, err
}

func nameFilter(name string, isRegexp bool) (func(string) bool, error) {
	if name == "" {
		return func(string) bool { return true }, nil
	}
	if !isRegexp {
		lower := strings.ToLower(name)
		return func(s string) bool { return strings.Contains(strings.ToLower(s), lower) }, nil
	}
	matcher, err := pattern.NewFilter("(?i)"+name, maxFilter)
	if err != nil {
		return nil, err
	}
	return matcher.Match, nil
}

// itself is the view of an item that needs no conversion.
func itself[T any](item *T) *T { return item }
