package eventexchange

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// RabbitMQ prints many values as Erlang terms, and the programs that follow its events parse those.

// typedTable is a table that a client has sent. As a header, it is a list with one term for each field.
type typedTable amqp.Table

func asHeader(value any) any {
	if t, is := value.(typedTable); is {
		return list(fieldTerms(amqp.Table(t)))
	}
	return value
}

func asAnnotation(value any) any {
	if t, is := value.(typedTable); is && len(t) > 0 {
		return amqp.Table(t)
	}
	return asHeader(value)
}

func list(texts []string) []any {
	items := make([]any, len(texts))
	for i, text := range texts {
		items[i] = text
	}
	return items
}

// fieldTerms returns terms such as {<<"x-max-length">>,long,5}.
func fieldTerms(t amqp.Table) (terms []string) {
	for name, value := range base.InKeyOrder(t) {
		terms = append(terms, fmt.Sprintf("{<<%q>>,%s}", name, typeAndValue(value)))
	}
	return terms
}

func typeAndValue(value any) string {
	switch v := value.(type) {
	case nil:
		return "void,undefined"
	case bool:
		return fmt.Sprint("bool,", v)
	case int8:
		return fmt.Sprint("byte,", v)
	case int16:
		return fmt.Sprint("short,", v)
	case int32:
		return fmt.Sprint("signedint,", v)
	case float32, float64:
		return fmt.Sprint("double,", v)
	case amqp.Table:
		return "table,[" + strings.Join(fieldTerms(v), ",") + "]"
	case []any:
		var terms []string
		for _, item := range v {
			terms = append(terms, "{"+typeAndValue(item)+"}")
		}
		return "array,[" + strings.Join(terms, ",") + "]"
	}
	if n, is := amqp.Integer(value); is {
		return fmt.Sprint("long,", n)
	}
	return fmt.Sprintf("longstr,<<%q>>", fmt.Sprint(value))
}

// hostTerm returns an address as a tuple, such as {127,0,0,1}.
func hostTerm(host string) string {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	if ip.Is4() {
		return "{" + strings.ReplaceAll(host, ".", ",") + "}"
	}
	var groups []string
	for rest := ip.AsSlice(); len(rest) > 0; rest = rest[2:] {
		groups = append(groups, strconv.Itoa(int(rest[0])<<8|int(rest[1])))
	}
	return "{" + strings.Join(groups, ",") + "}"
}

// protocolTerm converts the name in the list of connections.
func protocolTerm(protocol string) string {
	at := strings.LastIndexByte(protocol, ' ')
	if at < 0 {
		return protocol
	}
	name := protocol[:at]
	version := "{" + strings.NewReplacer("-", ",", ".", ",").Replace(protocol[at+1:]) + "}"
	if name == "AMQP" {
		return version
	}
	return "{'" + name + "'," + version + "}"
}

// pid stands for the process of a connection or a channel. Programs use it to match events.
func (x *Exchange) pid(name string) string {
	hash := topology.StableHash([]byte(name))
	return fmt.Sprintf("<%s.%d.%d.0>", x.Broker, hash>>32, uint32(hash))
}
