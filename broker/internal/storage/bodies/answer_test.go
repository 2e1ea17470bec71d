package bodies

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// scriptedPeer is a broker b2 with a replica of group 1. It answers each request with the pieces that
// the test chooses.
type scriptedPeer struct {
	Peers
	source *Source
	pieces func(request groupmsg.Message) []groupmsg.Message
}

func (scriptedPeer) ReachableReplicas(entry.GroupID) []string { return []string{"b2"} }

func (p scriptedPeer) SendTo(to string, _ byte, request groupmsg.Message) bool {
	for _, piece := range p.pieces(request) {
		p.source.Asker.Receive(to, piece.Call, piece.Body.(groupmsg.Piece))
	}
	return true
}

func scriptedSource(pieces func(groupmsg.Message) []groupmsg.Message) *Source {
	s := New(Config{Gateways: &base.Table[entry.GroupID, *gateway.Client]{}})
	s.Gateways.Put(1, gateway.NewClient(gateway.Config{Group: 1}))
	s.Peers = scriptedPeer{source: s, pieces: pieces}
	s.Asker = gateway.NewAsker(s.Peers)
	return s
}

func pieceOf(request groupmsg.Message, offset int, data string) groupmsg.Message {
	return request.Answer(groupmsg.Piece{Offset: offset, Data: []byte(data)})
}

func TestAFetchNeedsAllItsPiecesInOrder(t *testing.T) {
	refs := []entry.Ref{{Size: 1}, {Size: 3}}
	request := groupmsg.Message{Body: groupmsg.BodyRequest{Refs: refs}}
	first, second := pieceOf(request, 0, "ab"), pieceOf(request, 2, "cd")
	for name, c := range map[string]struct {
		pieces []groupmsg.Message
		want   error
	}{
		"all pieces arrive":          {[]groupmsg.Message{first, second}, nil},
		"the first piece is missing": {[]groupmsg.Message{second}, gateway.ErrLaneBroken},
		"the last piece is too long": {[]groupmsg.Message{first, pieceOf(request, 2, "cde")}, gateway.ErrLaneBroken},
		"a message was deleted":      {[]groupmsg.Message{first, request.Failure(log.ErrNotFound)}, log.ErrNotFound},
		"the peer's disk fails":      {[]groupmsg.Message{request.Failure(errors.New("disk"))}, groupmsg.RemoteError("disk")},
	} {
		s := scriptedSource(func(request groupmsg.Message) []groupmsg.Message {
			for i := range c.pieces {
				c.pieces[i].Call = request.Call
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
		var late []groupmsg.Message
		former := scriptedSource(func(m groupmsg.Message) []groupmsg.Message {
			late = append(late, pieceOf(m, 0, "a"))
			return nil
		})
		if _, err := former.fetchFrom(t.Context(), "b2", 1, refs); err == nil {
			t.Fatal("the fetch without an answer has succeeded")
		}
		next := scriptedSource(func(m groupmsg.Message) []groupmsg.Message {
			return append(late, pieceOf(m, 0, "b"))
		})
		if got, err := next.fetchFrom(t.Context(), "b2", 1, refs); err != nil || string(got[0]) != "b" {
			t.Errorf("fetchFrom = %q, %v; want the body b", got, err)
		}
	})
}

// Regression test: the returned error used to wrap a nil error, so it did not state a cause.
func TestABacklogWithoutItsSizeIsMalformed(t *testing.T) {
	s := scriptedSource(func(m groupmsg.Message) []groupmsg.Message { return []groupmsg.Message{m.Answer(groupmsg.Piece{})} })
	if _, err := s.captureElsewhere(t.Context(), 1, groupmsg.CopyRequest{Index: 1}); !errors.Is(err, groupmsg.ErrMalformed) {
		t.Errorf("opening the backlog returned %v, want ErrMalformed", err)
	}
}
