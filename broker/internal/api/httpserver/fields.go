package httpserver

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
)

// order holds the parameters ?sort=FIELD and ?sort_reverse=true. FIELD is a JSON name or a dotted
// path, such as message_stats.publish_details.rate.
type order struct {
	path    []string // nil if the list keeps its original order
	reverse bool
}

// orderOf parses the request's sort order. On failure it writes the error response.
func orderOf(w http.ResponseWriter, r *http.Request) (o order, ok bool) {
	q := r.URL.Query()
	if field := q.Get("sort"); field != "" {
		o.path = strings.Split(field, ".")
	}
	switch value := q.Get("sort_reverse"); value {
	case "", "false":
	case "true":
		o.reverse = true
	default:
		badRequest(w, "sort_reverse must be true or false")
		return o, false
	}
	return o, true
}

// fieldAt returns the value at a path in a JSON object, or the zero Result if there is none.
func fieldAt(v gjson.Result, path []string) gjson.Result {
	for _, name := range path {
		found := gjson.Result{}
		if v.IsObject() {
			v.ForEach(func(key, value gjson.Result) bool {
				if key.Str == name {
					found = value
				}
				return !found.Exists()
			})
		}
		v = found
	}
	return v
}

// sorted sorts items by a field of their views. The sort is stable. To get the field, it builds the
// view of every item. It gives up and returns false as soon as shouldAbort returns true.
func sorted[T, V any](items []T, o order, view func(*T) V, shouldAbort func(i int) bool) bool {
	if o.path != nil {
		type keyed struct {
			item T
			key  gjson.Result
		}
		list := make([]keyed, len(items))
		for i := range items {
			if shouldAbort(i) {
				return false
			}
			key := fieldAt(gjson.ParseBytes(marshal(view(&items[i]))), o.path)
			// Clone the key: a substring would keep the whole view in memory.
			key.Raw, key.Str = strings.Clone(key.Raw), strings.Clone(key.Str)
			list[i] = keyed{items[i], key}
		}
		base.SortStable(list, func(a, b keyed) int { return compareJSON(a.key, b.key) })
		for i := range list {
			items[i] = list[i].item
		}
	}
	if o.reverse {
		slices.Reverse(items)
	}
	return true
}

func compareJSON(a, b gjson.Result) int {
	switch {
	case a.Less(b, true):
		return -1
	case b.Less(a, true):
		return 1
	}
	return 0
}

// columns is the tree of fields selected by a parameter such as
// ?columns=name,message_stats.publish. Nil selects all fields.
type columns map[string]columns

func columnsOf(r *http.Request) columns {
	var wanted columns
	for column := range strings.SplitSeq(r.URL.Query().Get("columns"), ",") {
		if column == "" {
			continue
		}
		if wanted == nil {
			wanted = columns{}
		}
		wanted.add(strings.Split(column, "."))
	}
	return wanted
}

func (c columns) add(path []string) {
	inner, there := c[path[0]]
	switch {
	case there && inner == nil: // The whole field is already selected.
	case len(path) == 1:
		c[path[0]] = nil
	default:
		if inner == nil {
			inner = columns{}
			c[path[0]] = inner
		}
		inner.add(path[1:])
	}
}

// appendOf appends the selected fields of a JSON value to dst. If the value is a list, the
// selection applies to each item.
func (c columns) appendOf(dst []byte, v gjson.Result) []byte {
	ends := "{}"
	switch {
	case c == nil || (!v.IsObject() && !v.IsArray()):
		return append(dst, v.Raw...)
	case v.IsArray():
		ends = "[]"
	}
	dst = append(dst, ends[0])
	first := len(dst)
	v.ForEach(func(key, value gjson.Result) bool {
		inner := c
		if v.IsObject() {
			wanted := false
			if inner, wanted = c[key.Str]; !wanted {
				return true
			}
		}
		if len(dst) > first {
			dst = append(dst, ',')
		}
		if v.IsObject() {
			dst = append(append(dst, key.Raw...), ':')
		}
		dst = inner.appendOf(dst, value)
		return true
	})
	return append(dst, ends[1])
}

// narrowed is a view that is restricted to some columns.
type narrowed struct {
	view    any
	columns columns
}

// MarshalJSON implements json.Marshaler.
func (n narrowed) MarshalJSON() ([]byte, error) {
	text, err := json.Marshal(n.view)
	if err != nil {
		return nil, err
	}
	return n.columns.appendOf(nil, gjson.ParseBytes(text)), nil
}

// writeObject responds with the view of one object, filtered by ?columns.
func writeObject(w http.ResponseWriter, r *http.Request, view any) {
	if columns := columnsOf(r); columns != nil {
		view = narrowed{view, columns}
	}
	writeJSON(w, view)
}
