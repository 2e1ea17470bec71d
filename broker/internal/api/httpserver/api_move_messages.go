package httpserver

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// parseMove checks the ids of a request. args holds the vhost and the source queue.
func parseMove(m *apitypes.MoveRequest, user *login.Identity, args []string) (move backlog.Move, err error) {
	move = backlog.Move{By: user, Vhost: args[0], From: args[1], To: m.To, Full: m.Full, QueueTag: m.QueueTag, Selection: backlog.Selection{Match: m.Match}}
	if move.After, err = messageID(m.After); err != nil {
		return move, fmt.Errorf("after: want the id of a message")
	}
	if move.Until, err = messageID(m.Until); err != nil {
		return move, fmt.Errorf("until: want the id of a message")
	}
	move.IDs, err = messageIDs(m.IDs)
	return move, err
}

// moveMessages returns the handler that moves messages to another queue, or, without needsTarget, the
// one that moves them back to the queues that dead-lettered them.
func (s *backlogHandlers) moveMessages(needsTarget bool) handler {
	return func(w http.ResponseWriter, r *http.Request, args []string) {
		var body apitypes.MoveRequest
		if !decode(w, r, &body) {
			return
		}
		move, err := parseMove(&body, viewerOf(r).id, args)
		if err == nil && needsTarget && move.To == "" {
			err = fmt.Errorf("to: want the name of a queue")
		}
		if err != nil {
			badRequest(w, err.Error())
			return
		}
		if !s.checkVhost(w, r, args[0]) || s.peers.forwardedToLeader(w, r, args, marshal(body)) {
			return
		}
		done, err := s.source.MoveMessages(r.Context(), move)
		if err != nil {
			writeFailure(w, err)
			return
		}
		if done.Moved > 0 {
			s.logChange(r, "messages moved over http", "queue", args[1], "vhost", args[0], "to", move.To, "messages", done.Moved)
		}
		writeJSON(w, apitypes.Moved{
			Moved: done.Moved, WithoutQueue: done.WithoutQueue, Refused: done.Refused, Full: done.Full, Looked: done.Looked,
			Next: idText("", done.Next), Until: strconv.FormatUint(uint64(done.Until), 10),
		})
	}
}
