package differential

import (
	"fmt"
	"maps"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// listKeys has the lists of the HTTP API that are compared, and the fields that identify an item.
var listKeys = map[string][]string{
	"queues":    {"name"},
	"exchanges": {"name"},
	"bindings":  {"source", "destination", "routing_key", "arguments"},
	"consumers": {"consumer_tag"},
}

// compareLists demands that each field of RabbitMQ's lists has the same value in ours. We may have more fields.
func (s *script) compareLists() {
	s.until(func() error {
		theirs, ours := s.lists(s.servers[0]), s.lists(s.servers[1])
		maps.DeleteFunc(ours, func(name fact, _ string) bool {
			_, isItem := listKeys[name.field]
			return !isItem && theirs[name] == ""
		})
		return differ(theirs, ours)
	})
}

func (s *script) lists(b *server) facts {
	f := facts{}
	for list, keys := range listKeys {
		var items []map[string]any
		testsupport.Must(s.t, b.api.Get(s.t.Context(), list+"/"+s.vhost, &items))
		for _, item := range items {
			if list == "consumers" && b == s.servers[0] && !s.hasConsumer(item["consumer_tag"]) {
				continue // RabbitMQ goes on listing the consumers of a deleted quorum queue.
			}
			var name []any
			for _, key := range keys {
				name = append(name, item[key])
			}
			f.add(fmt.Sprint(name), list, item)
		}
	}
	return f
}

func (s *script) hasConsumer(tag any) bool {
	for _, w := range s.workers {
		if w.consumes != nil && w.tag == tag {
			return true
		}
	}
	return false
}
