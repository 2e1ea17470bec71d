package lanes

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// Backbone is the part of the backbone that a running broker uses. The type backbone.Backbone documents the
// methods.
type Backbone interface {
	Send(c backbone.Class, to string, payload []byte) error
	Broadcast(c backbone.Class, payload []byte) error
	SendLane(c backbone.Class, to []string, payload ...[]byte) error
	Writable(c backbone.Class, to string, size int) bool
	CarriesLarge(c backbone.Class, to string) bool
	Consumed(c backbone.Class, from string, bytes int)
	Heard(from string) time.Time
	DeadLane(to string) (backbone.Class, bool)
	Detour(to string) (by string)
	HasLeft(name string) bool
	IsQuiet(peer string) bool
	IsSwitching(peer string) bool
	Reopen(c backbone.Class, to string)
	Leave(context.Context) error
	Close() error
	AddPeer(name string, slot uint8, address string) error
	RemovePeer(name string)
	AskConnected(context.Context, backbone.Question) error
}

// noBackbone is a placeholder until the backbone has started. It reaches no broker.
type noBackbone struct{}

func (noBackbone) Send(backbone.Class, string, []byte) error             { return backbone.ErrDown }
func (noBackbone) Broadcast(backbone.Class, []byte) error                { return nil }
func (noBackbone) SendLane(backbone.Class, []string, ...[]byte) error    { return backbone.ErrDown }
func (noBackbone) Writable(backbone.Class, string, int) bool             { return false }
func (noBackbone) CarriesLarge(backbone.Class, string) bool              { return false }
func (noBackbone) Consumed(backbone.Class, string, int)                  {}
func (noBackbone) Heard(string) time.Time                                { return time.Time{} }
func (noBackbone) HasLeft(string) bool                                   { return false }
func (noBackbone) IsQuiet(string) bool                                   { return false }
func (noBackbone) IsSwitching(string) bool                               { return false }
func (noBackbone) DeadLane(string) (backbone.Class, bool)                { return 0, false }
func (noBackbone) Detour(string) string                                  { return "" }
func (noBackbone) Reopen(backbone.Class, string)                         {}
func (noBackbone) Leave(context.Context) error                           { return nil }
func (noBackbone) Close() error                                          { return nil }
func (noBackbone) AskConnected(context.Context, backbone.Question) error { return backbone.ErrDown }
func (noBackbone) AddPeer(string, uint8, string) error                   { return nil }
func (noBackbone) RemovePeer(string)                                     {}
