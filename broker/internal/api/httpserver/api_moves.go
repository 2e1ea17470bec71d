package httpserver

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file handles moves of messages out of a queue, which the cluster runs as links. Administrators
// may see and stop all moves. Other users may see and stop a move if they may read its source queue.

// maxMatch limits the text that selects a move's messages, in bytes. The topology holds the text.
const maxMatch = 4096

// visibleMoves returns the moves that the viewer may see, in one vhost if args names a vhost. It
// returns false if it has written an error response.
func (s *backlogHandlers) visibleMoves(w http.ResponseWriter, r *http.Request, args []string, fresh bool) ([]apitypes.Move, bool) {
	if !s.checkPath(w, r, args) {
		return nil, false
	}
	user := viewerOf(r).id
	if viewerOf(r).has(administrating) {
		user = nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	moves, err := s.source.Moves(ctx, user, fresh)
	if err != nil {
		writeFailure(w, err)
		return nil, false
	}
	return filter(moves, func(m *apitypes.Move) bool { return inPath(args, m.Vhost) }), true
}

func (s *backlogHandlers) moves(w http.ResponseWriter, r *http.Request, args []string) {
	if moves, ok := s.visibleMoves(w, r, args, false); ok {
		queue := r.URL.Query().Get("queue")
		moves = filter(moves, func(m *apitypes.Move) bool { return queue == "" || m.Queue == queue })
		writeList(w, r, moves, func(m *apitypes.Move) string { return m.Name }, itself)
	}
}

// findMove returns the move that args names, or writes an error response and returns nil. Another
// broker may just have stored the move, so this broker catches up before it answers 404.
func (s *backlogHandlers) findMove(w http.ResponseWriter, r *http.Request, args []string) *apitypes.Move {
	for _, fresh := range []bool{false, true} {
		moves, ok := s.visibleMoves(w, r, args, fresh)
		if !ok {
			return nil
		}
		if moves = filter(moves, func(m *apitypes.Move) bool { return m.Name == args[1] }); len(moves) > 0 {
			return &moves[0]
		}
	}
	notFound(w)
	return nil
}

func (s *backlogHandlers) move(w http.ResponseWriter, r *http.Request, args []string) {
	if m := s.findMove(w, r, args); m != nil {
		writeObject(w, r, m)
	}
}

// requestedMove reads the request that starts a move. If the body is invalid, it answers the request.
func requestedMove(w http.ResponseWriter, r *http.Request, vhost string) (body apitypes.MoveRequest, move backlog.Move, ok bool) {
	if !decode(w, r, &body) {
		return body, move, false
	}
	move, err := parseMove(&body, viewerOf(r).id, []string{vhost, body.Queue})
	switch {
	case body.Queue == "":
		err = errors.New("queue: want the name of a queue")
	case len(body.Match) > maxMatch:
		err = fmt.Errorf("match: want up to %d bytes", maxMatch)
	}
	if err != nil {
		badRequest(w, err.Error())
	}
	return body, move, err == nil
}

func (s *backlogHandlers) startMove(w http.ResponseWriter, r *http.Request, args []string) {
	body, move, ok := requestedMove(w, r, args[0])
	if !ok || !s.checkVhost(w, r, args[0]) {
		return
	}
	owner := viewerOf(r).owner()
	if s.peers.forwardedToLeader(w, r, []string{args[0], body.Queue}, marshal(body)) {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	started, err := s.source.StartMove(ctx, args[1], owner, move)
	if err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "move started over http", "name", args[1], "queue", move.From, "vhost", move.Vhost, "to", move.To)
	writeJSON(w, started)
}

func (s *backlogHandlers) stopMove(w http.ResponseWriter, r *http.Request, args []string) {
	if s.findMove(w, r, args) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	stopped, err := s.source.StopMove(ctx, args[0], args[1], viewerOf(r).name)
	if err != nil {
		writeFailure(w, err)
		return
	}
	s.logChange(r, "move stopped over http", "name", args[1], "queue", stopped.Queue, "vhost", args[0])
	writeJSON(w, stopped)
}
