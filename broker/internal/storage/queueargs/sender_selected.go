package queueargs

import (
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A publisher uses these headers to add routing keys to a message (sender-selected distribution).
// Consumers don't see BCC.
const (
	CC  = "CC"
	BCC = "BCC"
)

// TakeKeys removes BCC from the headers of a publish. It returns the keys of CC and BCC
// together, and the BCC keys separately. It returns the same errors as MoreKeys.
func TakeKeys(headers amqp.Table) (more, bcc []string, err error) {
	if more, err = MoreKeys(headers, CC); err != nil {
		return nil, nil, err
	}
	if bcc, err = MoreKeys(headers, BCC); err != nil {
		return nil, nil, err
	}
	delete(headers, BCC)
	return append(more, bcc...), bcc, nil
}

// MoreKeys returns the routing keys in the named header, CC or BCC. It returns a 406 error
// if the header is not an array. Elements that are not strings are ignored.
func MoreKeys(headers amqp.Table, name string) (keys []string, err error) {
	value, found := headers[name]
	if !found {
		return nil, nil
	}
	list, ok := value.([]any)
	if !ok {
		return nil, amqp.PreconditionFailed("invalid message: {unacceptable_type_in_header,%q,%s}", name, fieldvalue.Type(value))
	}
	for _, v := range list {
		if key, ok := v.(string); ok {
			keys = append(keys, key)
		}
	}
	return keys, nil
}
