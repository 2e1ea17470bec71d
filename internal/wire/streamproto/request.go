package streamproto

import "fmt"

// Request is a frame from a client. Request.fields says which fields each command has.
type Request struct {
	Key         Key
	Version     uint16
	Correlation uint32

	ID         uint8  // of a publisher or a subscription
	Stream     string // or a super stream
	Text       string // the name of a producer or consumer, a routing key, a mechanism, a vhost or a reason
	Offset     Offset
	Credit     uint16
	Code       Code
	Properties map[string]string
	Streams    []string
	Keys       []string // the binding keys of Streams
	Versions   []Versions
	Secret     []byte

	FrameMax, Heartbeat uint32 // in bytes and in seconds

	count   uint32
	entries Raw
}

// fields returns the fields of the request's command in their order, or nil if clients don't send it.
func (r *Request) fields() []any {
	n := &r.Correlation
	switch r.Key {
	case Publish:
		return []any{&r.ID, &r.count, &r.entries}
	case Credit:
		return []any{&r.ID, &r.Credit}
	case DeclarePublisher:
		return []any{n, &r.ID, &r.Text, &r.Stream}
	case QuerySequence, QueryOffset, Route:
		return []any{n, &r.Text, &r.Stream}
	case DeletePublisher, Unsubscribe:
		return []any{n, &r.ID}
	case Subscribe:
		return []any{n, &r.ID, &r.Stream, &r.Offset, &r.Credit, &r.Properties}
	case StoreOffset:
		return []any{&r.Text, &r.Stream, &r.Offset.Value}
	case Create:
		return []any{n, &r.Stream, &r.Properties}
	case Delete, Partitions, Stats, DeleteSuperStream:
		return []any{n, &r.Stream}
	case CreateSuperStream:
		return []any{n, &r.Stream, &r.Streams, &r.Keys, &r.Properties}
	case Metadata:
		return []any{n, &r.Streams}
	case PeerProperties:
		return []any{n, &r.Properties}
	case SASLHandshake, Close | Response:
		return []any{n}
	case SASLAuthenticate:
		return []any{n, &r.Text, &r.Secret}
	case Tune, Tune | Response: // Clients differ.
		return []any{&r.FrameMax, &r.Heartbeat}
	case Open:
		return []any{n, &r.Text}
	case Close:
		return []any{n, &r.Code, &r.Text}
	case Heartbeat:
		return []any{}
	case ConsumerUpdate | Response:
		return []any{n, &r.Code, &r.Offset}
	case CommandVersions:
		return []any{n, &r.Versions}
	}
	return nil
}

// Parse sets r to a frame's content. Secret and the entries alias the frame. Bytes after the last field are
// ignored, because some clients send an offset's value even if its kind has none.
//
// Errors: errMalformed, also for an unknown command or version.
func (r *Request) Parse(f Frame) error {
	*r = Request{Key: f.Key, Version: f.Version}
	fields := r.fields()
	if fields == nil || f.Version == 0 || f.Version > f.Key.MaxVersion() {
		return fmt.Errorf("%w: the command %#x with version %d is unknown", errMalformed, uint16(f.Key), f.Version)
	}
	if err := Scan(f.Fields, fields...); err != nil {
		return fmt.Errorf("%w: the fields of the command %#x are cut off or out of range", err, uint16(f.Key))
	}
	return nil
}

// Entry is a message of Publish, or a batch of messages.
type Entry struct {
	ID     uint64
	Filter []byte // nil for none
	// Bytes is the entry as it is in a chunk. Its first bit says which form it has:
	//
	//	0  size:4 message
	//	1  compression:1 messages:2 uncompressed:4 size:4 data
	Bytes []byte
}

// EntryCount returns how many entries a Publish announces.
func (r *Request) EntryCount() uint32 { return r.count }

// Entries calls f for each entry of Publish. It returns errMalformed after the last valid entry.
func (r *Request) Entries(f func(Entry)) error {
	s := scanner{rest: r.entries}
	for i := range r.count {
		e := Entry{ID: s.number(8)}
		if r.Version > 1 {
			e.Filter = s.text()
		}
		start := s.rest
		if len(start) > 0 && start[0] >= 0x80 {
			s.take(1)
			if s.number(2) == 0 {
				s.failed = true
			}
			s.take(4)
		}
		s.take(s.number(4))
		if s.failed {
			return fmt.Errorf("%w: entry %d of a publish is cut off, or is an empty batch", errMalformed, i+1)
		}
		e.Bytes = start[:len(start)-len(s.rest)]
		f(e)
	}
	return nil
}
