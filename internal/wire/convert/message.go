package convert

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// Message is a message as AMQP 0-9-1 has it.
type Message struct {
	Exchange, RoutingKey []byte
	Properties           amqp.RawProperties
	Body                 []byte
	// Sections is nil, or holds what a client of AMQP 1.0 has sent besides the body. Numbers are uvarints:
	//
	//	body's size | size | message annotations, or null | size | bare message before the body | gap…
	//
	// A gap is the head of a further data section, or the footer:
	//
	//	the body's bytes since the previous gap | size | bytes
	Sections []byte
}

// These annotations don't become headers of the same name.
const (
	annotationExchange   = "x-exchange"
	annotationRoutingKey = "x-routing-key"
	annotationType       = "x-basic-type"
	annotationCC         = "x-cc"
	AnnotationOriginal   = "x-opt-mirrormq-properties"
)

const (
	headerCC  = "CC"
	headerBCC = "BCC"
	// typeEncoded is the type of a message whose body holds sections of AMQP 1.0.
	typeEncoded = "amqp-1.0"
	// queuePrefix begins the address of a queue.
	queuePrefix = "/queues/"
)

// isExtension reports whether a header's or an annotation's key begins with "x-".
func isExtension(key []byte) bool { return len(key) >= 2 && key[0] == 'x' && key[1] == '-' }
