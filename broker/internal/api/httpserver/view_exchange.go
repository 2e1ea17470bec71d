package httpserver

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"net/url"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// exchangeView adds this broker's rates to an exchange.
func (s *exchangeHandlers) exchangeView(e *apitypes.Exchange) apitypes.Exchange {
	v := *e
	v.Arguments = jsonTable(e.Arguments)
	v.MessageStats.InDetails.Rate, v.MessageStats.OutDetails.Rate = s.sampler.ExchangeRates(e.Key())
	return v
}

func newBindingView(b *apitypes.Binding) apitypes.Binding {
	v := *b
	v.Arguments = jsonTable(b.Arguments)
	v.PropertiesKey = propertiesKey(v.RoutingKey, v.Arguments)
	return v
}

// propertiesKey identifies a binding among those with the same source and destination. The result
// consists of the escaped routing key ("~" if empty) and a hash of the arguments, if any. RabbitMQ
// hashes an Erlang term instead. The difference is harmless, because clients never compute a
// properties key: they only send back a key that they have received.
func propertiesKey(key string, arguments map[string]any) string {
	name := strings.ReplaceAll(url.PathEscape(key), "~", "%7E")
	if len(arguments) == 0 {
		if name == "" {
			return "~"
		}
		return name
	}
	body, _ := json.Marshal(arguments) // Marshal sorts the keys, and can't fail on values from jsonTable.
	hash := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(body))
	return name + "~" + base64.RawURLEncoding.EncodeToString(hash)
}

// bindingNamed returns the binding that has the given properties key, or nil. Some clients escape the
// key again for the URL path and others don't, so both forms match. A "+" is first matched
// literally, and then as a space, because RabbitMQ encodes a space as "+".
func bindingNamed(list []apitypes.Binding, name string) *apitypes.Binding {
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
