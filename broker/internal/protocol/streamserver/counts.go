package streamserver

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/figures"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Counts holds what package messaging can't count for the protocol. All listeners of a broker share it.
type Counts struct {
	confirmed atomic.Uint64                        // messages; package messaging knows only frames
	errors    [proto.UserChanged + 1]atomic.Uint64 // by code
}

// sent counts a code that a client gets, and returns it.
func (n *Counts) sent(code proto.Code) proto.Code {
	if code != proto.OK && int(code) < len(n.errors) {
		n.errors[code].Add(1)
	}
	return code
}

// Complete sets the protocol's confirms and errors.
func (n *Counts) Complete(p *figures.Protocol) {
	p.Confirm = n.confirmed.Load()
	p.Errors = make(map[uint16]uint64)
	for code := range n.errors {
		p.Errors[uint16(code)] = n.errors[code].Load()
	}
}
