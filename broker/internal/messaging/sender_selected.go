package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A publisher may give further routing keys in the headers CC and BCC; RabbitMQ calls that sender-selected
// distribution. Consumers see CC, but must not see BCC.

// rewriteHeaders removes the BCC header from a publish's properties. It returns two lists of routing keys: the first
// (more) from CC and BCC, and the second (bcc) from BCC only. Few publishes have headers that need this function.
//
// It also rewrites the header x-death, which lists the queues that have dead-lettered a message. The broker reads that
// header to stop dead letters that would circulate for ever. But a client may publish a dead letter again with all its
// headers, and the deaths before that publish are no sign of a cycle. So each x-death entry gets a field with its
// present count, and the check for cycles ignores the entry until its count rises.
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
