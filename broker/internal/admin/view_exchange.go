package admin

import (
	"encoding/base64"
	"encoding/json"
	"hash/crc32"
	"net/url"
	"strings"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func (s *Server) exchangeView(e *Exchange) httpapi.Exchange {
	r := s.rates.exchange(e.Vhost, e.Name)
	return httpapi.Exchange{
		Name: e.Name, Vhost: e.Vhost, Type: e.Kind, Durable: e.Durable, AutoDelete: e.AutoDelete,
		Internal: e.Internal, Arguments: jsonTable(e.Arguments), Policy: nameOrNil(e.Applied.Policy), MessageStats: httpapi.ExchangeStats{
			PublishIn: e.PublishIn, InDetails: httpapi.Details{Rate: r.of(func(x *exchangeSample) uint64 { return x.in })},
			PublishOut: e.PublishOut, OutDetails: httpapi.Details{Rate: r.of(func(x *exchangeSample) uint64 { return x.out })},
		},
	}
}

func newBindingView(b *Binding) httpapi.Binding {
	v := httpapi.Binding{
		Source: b.Source, Vhost: b.Vhost, Destination: b.Destination, DestinationType: "queue",
		RoutingKey: b.RoutingKey, Arguments: jsonTable(b.Arguments),
	}
	if b.ToExchange {
		v.DestinationType = "exchange"
	}
	v.PropertiesKey = propertiesKey(v.RoutingKey, v.Arguments)
	return v
}

// propertiesKey identifies a binding among those with the same source and destination. It consists
// of the escaped routing key ("~" if empty) and a hash of the arguments, if any. RabbitMQ hashes an
// Erlang term instead, but clients only send the key back.
func propertiesKey(key string, arguments map[string]any) string {
	name := strings.ReplaceAll(url.PathEscape(key), "~", "%7E")
	if len(arguments) == 0 {
		if name == "" {
			return "~"
		}
		return name
	}
	body, _ := json.Marshal(arguments) // Sorted keys; jsonTable's values always marshal.
	sum := crc32.ChecksumIEEE(body)
	hash := []byte{byte(sum >> 24), byte(sum >> 16), byte(sum >> 8), byte(sum)}
	return name + "~" + base64.RawURLEncoding.EncodeToString(hash)
}

// bindingNamed returns the binding that has a properties key, or nil. Clients put the key into
// a path as it is listed, or escape it once more, so name may still be escaped or not. A "+"
// stands for itself, or else for a blank, as in RabbitMQ's lists.
func bindingNamed(list []Binding, name string) *Binding {
	escaped, hash, _ := strings.Cut(name, "~")
	for _, unescape := range []func(string) (string, error){url.PathUnescape, url.QueryUnescape} {
		key, err := unescape(escaped)
		if err != nil {
			key = escaped
		}
		for i := range list {
			if b := &list[i]; b.RoutingKey == key {
				if _, own, _ := strings.Cut(newBindingView(b).PropertiesKey, "~"); own == hash {
					return b
				}
			}
		}
	}
	return nil
}
