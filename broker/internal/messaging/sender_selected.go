package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A publisher may give further routing keys in the headers CC and BCC; RabbitMQ calls that sender-selected
// distribution. Consumers see CC, but must not see BCC.

// rewriteHeaders removes the BCC header from a publish's properties, and marks any x-death entries
// that the client copied from another message. It returns two lists of routing keys: the first
// (more) from CC and BCC, and the second (bcc) from BCC only. Few publishes have any of these headers.
func rewriteHeaders(properties amqp.RawProperties) (rewritten amqp.RawProperties, more, bcc []string, err error) {
	var p amqp.Properties
	if err := p.Parse(properties); err != nil {
		return nil, nil, nil, err
	}
	if more, bcc, err = queueargs.TakeKeys(p.Headers); err != nil {
		return nil, nil, nil, err
	}
	queueargs.MarkDeaths(p.Headers)
	return p.Append(nil), more, bcc, nil
}

// withBCC returns the properties as the log stores them: with the BCC keys, which are used for
// routing if the message is dead-lettered.
func withBCC(properties []byte, bcc []string) []byte {
	if len(bcc) == 0 {
		return properties
	}
	return entry.WithBCC(properties, entry.EncodeKeys(bcc))
}
