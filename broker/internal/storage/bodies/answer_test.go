package bodies

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// scriptedPeer is a broker b2 with a replica of group 1. It answers each request with the pieces that
// the test chooses.
type scriptedPeer struct {
	Peers
	source *Source
	pieces func(request *gateway.Message) []*gateway.Message
}

func (scriptedPeer) ReachableReplicas(entry.GroupID) []string { return []string{"b2"} }

func (p scriptedPeer) SendTo(to string, _ byte, request *gateway.Message) bool {
	for _, piece := range p.pieces(request) {
		p.source.Asker.Receive(to, piece)
	}
	return true
}

func scriptedSource(pieces func(*gateway.Message) []*gateway.Message) *Source {
	s := New(Config{Gateways: &base.Table[entry.GroupID, *gateway.Client]{}})
	s.Gateways.Put(1, gateway.NewClient(gateway.Config{Group: 1}))
	s.Peers = scriptedPeer{source: s, pieces: pieces}
	s.Asker = gateway.NewAsker(s.Peers)
	return s
}

func TestAFetchNeedsAllItsPiecesInOrder(t *testing.T) {
	refs := []entry.Ref{{Size: 1}, {Size: 3}}
	request := gateway.NewFetch(1, 1, refs)
	first, second := gateway.NewPiece(request, 0, 0, []byte("ab")), gateway.NewPiece(request, 2, 0, []byte("cd"))
	for name, c := range map[string]struct {
		pieces []*gateway.Message
		want   error
	}{
		"all pieces arrive":          {[]*gateway.Message{first, second}, nil},
		"the first piece is missing": {[]*gateway.Message{second}, gateway.ErrLaneBroken},
		"the last piece is too long": {[]*gateway.Message{first, gateway.NewPiece(request, 2, 0, []byte("cde"))}, gateway.ErrLaneBroken},
		"a message was deleted":      {[]*gateway.Message{first, gateway.NewFailedPiece(request, log.ErrNotFound)}, log.ErrNotFound},
		"the peer's disk fails":      {[]*gateway.Message{gateway.NewFailedPiece(request, errors.New("disk"))}, gateway.RemoteError("disk")},
	} {
		s := scriptedSource(func(request *gateway.Message) []*gateway.Message {
			for _, piece := range c.pieces {
				piece.Call = request.Call
			}
			return c.pieces
		})
		got, err := s.fetchFrom(t.Context(), "b2", 1, refs)
		if !errors.Is(err, c.want) || (err == nil && fmt.Sprintf("%s", got) != "[a bcd]") {
			t.Errorf("%s: fetchFrom = %q, %v; want error %v, and the bodies a and bcd if the error is nil", name, got, err, c.want)
		}
	}
}

func TestAnAnswerForTheFormerProcessMatchesNoFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refs := []entry.Ref{{Size: 1}}
		var late []*gateway.Message
		former := scriptedSource(func(m *gateway.Message) []*gateway.Message {
			late = append(late, gateway.NewPiece(m, 0, 0, []byte("a")))
			return nil
		})
		if _, err := former.fetchFrom(t.Context(), "b2", 1, refs); err == nil {
			t.Fatal("the fetch without an answer has succeeded")
		}
		next := scriptedSource(func(m *gateway.Message) []*gateway.Message {
			return append(late, gateway.NewPiece(m, 0, 0, []byte("b")))
		})
		if got, err := next.fetchFrom(t.Context(), "b2", 1, refs); err != nil || string(got[0]) != "b" {
			t.Errorf("fetchFrom = %q, %v; want the body b", got, err)
		}
	})
}

// Regression test: the returned error used to wrap a nil error, so it did not state a cause.
func TestABacklogWithoutItsSizeIsMalformed(t *testing.T) {
	s := scriptedSource(func(m *gateway.Message) []*gateway.Message { return []*gateway.Message{gateway.NewPiece(m, 0, 0, nil)} })
	if _, err := s.captureElsewhere(t.Context(), 1, gateway.CopyRequest{Index: 1}); !errors.Is(err, gateway.ErrMalformed) {
		t.Errorf("opening the backlog returned %v, want ErrMalformed", err)
	}
}
