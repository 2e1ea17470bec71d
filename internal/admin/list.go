package admin

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/pattern"
)

const (
	defaultPageSize = 100
	maxPageSize     = 500
	// maxFilter bounds a regular expression that names are looked for by, in bytes and in
	// steps (see package pattern), and filterTime how long it is looked for.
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

// writeList answers with the items, each turned into its view. With ?sort they are ordered by
// a field of it, and with ?columns only some fields are shown. With ?page=N (and page_size,
// name, use_regex) it is one page of those whose name matches, in RabbitMQ's envelope. It overwrites
// items.
func writeList[T, V any](w http.ResponseWriter, r *http.Request, items []T, name func(*T) string, view func(*T) V) {
	writeUnsorted(w, r, items, nil, name, view)
}

// writeUnsorted is writeList for items that compare has yet to sort; nil says that they are
// sorted. For a page without ?sort it sorts only that page. REQUIRES: no two items compare equal.
func writeUnsorted[T, V any](w http.ResponseWriter, r *http.Request, items []T, compare func(a, b T) int, name func(*T) string, view func(*T) V) {
	order, ok := orderOf(w, r)
	if !ok {
		return
	}
	columns, enough := columnsOf(r), patience(r)
	show := func(items []T) any {
		if columns == nil {
			return views(items, view)
		}
		return views(items, func(item *T) narrowed { return narrowed{view(item), columns} })
	}
	// arrange puts items[first:last] into the order that was asked for.
	arrange := func(items []T, first, last int) bool {
		switch {
		case compare == nil:
		case order.path != nil:
			slices.SortFunc(items, compare)
		case order.reverse:
			sortRange(items, len(items)-last, len(items)-first, compare)
		default:
			sortRange(items, first, last, compare)
		}
		return sorted(items, order, view, enough)
	}
	if !r.URL.Query().Has("page") {
		if !arrange(items, 0, len(items)) {
			tooSlow(w)
			return
		}
		writeJSON(w, show(items))
		return
	}
	wanted, ok := pageOf(w, r)
	if !ok {
		return
	}
	filtered := items[:0]
	for i := range items {
		if enough(i) {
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
	wanted.write(w, show(filtered[first:last]), last-first, len(filtered), len(items))
}

// patience says at the i-th item whether a list has taken too long, or its client is gone.
func patience(r *http.Request) (enough func(i int) bool) {
	latest := time.Now().Add(filterTime)
	return func(i int) bool { return i%256 == 255 && (r.Context().Err() != nil || time.Now().After(latest)) }
}

// wantedPage is the page that a request asks for.
type wantedPage struct {
	number, size int
	name         func(string) bool // filters the items
}

// pageOf reads a request's page, or answers what is wrong with it.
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

// cut says which of the filtered items are on the page, or answers that there is no such page.
func (p *wantedPage) cut(w http.ResponseWriter, filtered int) (first, last int, ok bool) {
	if pages := p.pages(filtered); p.number > pages {
		writeError(w, http.StatusBadRequest, "page_out_of_range", "page out of range: there are "+strconv.Itoa(pages))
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
	writeError(w, http.StatusServiceUnavailable, "timeout", "so many take too long: use a simpler expression for name, or none, and no sort")
}

// views turns items into their views; never nil, so that an empty list is [].
func views[T, V any](items []T, view func(*T) V) []V {
	out := make([]V, len(items))
	for i := range items {
		out[i] = view(&items[i])
	}
	return out
}

// filter keeps the items that are wanted, in place.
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
	re, err := pattern.Compile("(?i)"+name, maxFilter)
	if err != nil {
		return nil, err
	}
	return re.MatchString, nil
}
