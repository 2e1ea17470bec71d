package httpserver

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/shovels"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// streamHandlers serves stored offsets, cuts and super streams.
type streamHandlers struct {
	*local
	source streamSource
	stored Offsets
	peers  *peers
}

type streamSource interface {
	StreamReaders(of apitypes.QueueName) []apitypes.StreamReader
}

// Offsets handles the stored offsets and the heads of streams. Its methods work on
// any broker, and wait for the stream's leader. The user is nil for the local operator.
//
// They return ErrNotFound, ErrForbidden, ErrInvalid, ErrRefused, or the context's error.
type Offsets interface {
	StoredOffsets(ctx context.Context, user *login.Identity, stream apitypes.QueueName) (apitypes.StoredOffsets, error)
	// OffsetAt returns the offset of the first message that is not older than a time, or else the next offset.
	OffsetAt(ctx context.Context, user *login.Identity, stream apitypes.QueueName, at time.Time) (uint64, error)
	// ChangeOffset stores an offset, or deletes the stored one for a nil Offset. With fence, it also begins a new turn, so
	// that the stream ignores the late offsets of an earlier reader: see queue.KnownTurn.
	ChangeOffset(ctx context.Context, user *login.Identity, stream apitypes.QueueName, name string, to apitypes.OffsetRequest, fence bool) (existed bool, _ error)
	// CutStream removes the messages before an offset. With preview, it only checks the request.
	// For id, see apitypes.OffsetRequest.
	CutStream(ctx context.Context, user *login.Identity, stream apitypes.QueueName, id string, offset uint64, preview bool) error
}

func (s *streamHandlers) offsetRoutes() []route {
	return []route{
		{"queues/*/*/offsets", managing, map[string]handler{http.MethodGet: s.listOffsets, http.MethodPut: s.putOffset, http.MethodDelete: s.deleteOffset}},
		{"queues/*/*/cut", managing, onPost(s.limiters.moves.limitAPI(s.cutStream))},
		{"stream/super-streams/*/*", managing, map[string]handler{http.MethodPut: s.putSuperStream, http.MethodDelete: s.deleteSuperStream}},
		{"stream/*/*/tracking", managing, onGet(s.streamTracking)},
	}
}

// withStream calls the callback for the stream in a path. On failure it writes the error response and returns false.
func (s *streamHandlers) withStream(w http.ResponseWriter, r *http.Request, args []string, do func(context.Context, apitypes.QueueName) error) bool {
	if !s.checkVhost(w, r, args[0]) {
		return false
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	err := do(ctx, apitypes.QueueName{Vhost: args[0], Name: args[1]})
	if err != nil {
		s.answerFailure(ctx, w, err)
	}
	return err == nil
}

func (s *streamHandlers) findOffsets(w http.ResponseWriter, r *http.Request, args []string) (all apitypes.StoredOffsets, ok bool) {
	ok = s.withStream(w, r, args, func(ctx context.Context, stream apitypes.QueueName) (err error) {
		all, err = s.stored.StoredOffsets(ctx, viewerOf(r).id, stream)
		return err
	})
	return all, ok
}

func (s *streamHandlers) listOffsets(w http.ResponseWriter, r *http.Request, args []string) {
	if all, ok := s.findOffsets(w, r, args); ok {
		writeJSON(w, all)
	}
}

// streamTracking is listOffsets in RabbitMQ's form.
func (s *streamHandlers) streamTracking(w http.ResponseWriter, r *http.Request, args []string) {
	all, ok := s.findOffsets(w, r, args)
	if !ok {
		return
	}
	offsets, writers := map[string]int64{}, map[string]uint64{}
	for _, o := range all.Offsets {
		offsets[o.Name] = o.Offset
	}
	for _, p := range all.Producers {
		writers[p.Name] = p.Sequence
	}
	view := map[string]any{"offsets": offsets, "writers": writers}
	switch r.URL.Query().Get("type") {
	case "offset":
		delete(view, "writers")
	case "writer":
		delete(view, "offsets")
	}
	writeJSON(w, view)
}

func decodeOffset(w http.ResponseWriter, r *http.Request) (body apitypes.OffsetRequest, ok bool) {
	if !decode(w, r, &body) {
		return body, false
	}
	if body.Offset == nil {
		badRequest(w, "offset: want a whole number")
		return body, false
	}
	return body, true
}

// decodePosition is like decodeOffset, but also takes a time.
func (s *streamHandlers) decodePosition(w http.ResponseWriter, r *http.Request, args []string) (to apitypes.OffsetRequest, ok bool) {
	if !decode(w, r, &to) {
		return to, false
	}
	if (to.Offset == nil) == to.Time.IsZero() {
		badRequest(w, "offset: want a whole number, or else a time")
		return to, false
	}
	ok = to.Offset != nil || s.withStream(w, r, args, func(ctx context.Context, stream apitypes.QueueName) error {
		next, err := s.stored.OffsetAt(ctx, viewerOf(r).id, stream, to.Time)
		to.Offset = new(int64(next) - 1)
		return err
	})
	return to, ok
}

// readerName is no part of the path. Browsers and proxies resolve the name "..", and a DELETE would then hit the stream.
func readerName(r *http.Request) string { return r.URL.Query().Get("name") }

func (s *streamHandlers) putOffset(w http.ResponseWriter, r *http.Request, args []string) {
	if to, ok := s.decodePosition(w, r, args); ok && s.changeOffset(w, r, args, to) {
		s.logChange(r, "offset set over http", "queue", args[1], "vhost", args[0], "name", readerName(r), "offset", *to.Offset)
	}
}

func (s *streamHandlers) deleteOffset(w http.ResponseWriter, r *http.Request, args []string) {
	if s.changeOffset(w, r, args, apitypes.OffsetRequest{}) {
		s.logChange(r, "offset deleted over http", "queue", args[1], "vhost", args[0], "name", readerName(r))
	}
}

// changeOffset answers the request, and reports whether it has succeeded.
func (s *streamHandlers) changeOffset(w http.ResponseWriter, r *http.Request, args []string, to apitypes.OffsetRequest) bool {
	if _, mayRead := s.findOffsets(w, r, args); !mayRead {
		return false
	}
	name := readerName(r)
	if name == "" {
		badRequest(w, "name: want the reader's name in the query")
		return false
	}
	readers, _ := s.readerPlaces(w, r, args) // The fence stops a reader on a broker that doesn't answer.
	running := slices.ContainsFunc(readers, func(p readerPlace) bool { return p.storesAs == name })
	return s.withStream(w, r, args, func(ctx context.Context, stream apitypes.QueueName) error {
		if running && !isSet(r, "force") {
			return apitypes.Refused("the reader '%s' is connected, and would overwrite the change: stop it first", name)
		}
		existed, err := s.stored.ChangeOffset(ctx, viewerOf(r).id, stream, name, to, !isSet(r, "force"))
		if err == nil {
			created(w, existed)
		}
		return err
	})
}

func (s *streamHandlers) cutStream(w http.ResponseWriter, r *http.Request, args []string) {
	request, ok := decodeOffset(w, r)
	if !ok {
		return
	}
	// A mistyped value must not turn a preview into a cut.
	preview := r.URL.Query().Has("dry-run") && r.URL.Query().Get("dry-run") != "false"
	offset := *request.Offset
	if offset < 0 {
		badRequest(w, "offset: want a whole number from 0 on")
		return
	}
	stored, ok := s.findOffsets(w, r, args)
	if !ok {
		return
	}
	readers, unanswered := s.readerPlaces(w, r, args)
	readers = append(readers, s.shovelPlaces(args[0], args[1])...)
	cut := describeCut(uint64(offset), stored, readers)
	cut.Unanswered = unanswered
	if !s.withStream(w, r, args, func(ctx context.Context, stream apitypes.QueueName) error {
		return s.stored.CutStream(ctx, viewerOf(r).id, stream, cmp.Or(request.StreamID, stored.StreamID), uint64(offset), preview)
	}) {
		return
	}
	if !preview {
		s.logChange(r, "stream cut over http", "queue", args[1], "vhost", args[0], "before", offset, "messages", cut.Messages,
			"readers", len(cut.Readers))
	}
	writeJSON(w, cut)
}

// readerPlace says where a reader is.
type readerPlace struct {
	apitypes.CutReader
	storesAs string // the name of its stored offset, if the broker knows that
	next     uint64 // the first offset that it has not read
}

// readerPlaces returns the connected readers of the stream in a path, and the brokers that have not reported theirs.
func (s *streamHandlers) readerPlaces(w http.ResponseWriter, r *http.Request, args []string) (places []readerPlace, unanswered []string) {
	list := s.source.StreamReaders(apitypes.QueueName{Vhost: args[0], Name: args[1]})
	path := "stream-readers/" + url.PathEscape(args[0]) + "/" + url.PathEscape(args[1])
	for _, a := range s.peers.ask(w, r, inquiry{path: path, to: s.peers.names(), all: true}) {
		var there []apitypes.StreamReader
		if !a.decode(&there) {
			unanswered = append(unanswered, a.broker)
		}
		list = append(list, there...)
	}
	for i := range list {
		if list[i].State != apitypes.ReaderAbsent {
			places = append(places, placeOfReader(&list[i], viewerOf(r)))
		}
	}
	return places, unanswered
}

// shovelPlaces returns the stored positions of a stream's shovels. A stopped shovel has no consumer.
func (s *streamHandlers) shovelPlaces(vhost, stream string) (places []readerPlace) {
	offsets := read(s.topology, func(state *topology.State) map[linkstate.LinkID]uint64 {
		return shovels.ShovelsOf(state, vhost, stream)
	})
	for id, next := range offsets {
		name := "shovel of another vhost"
		if id.Vhost == vhost {
			name = "shovel " + id.Name
		}
		places = append(places, readerPlace{CutReader: apitypes.CutReader{Name: name}, next: next})
	}
	base.Sort(places, func(a, b readerPlace) int { return cmp.Compare(a.Name, b.Name) })
	return places
}

// placeOfReader assumes that an active reader without an offset has read nothing.
func placeOfReader(one *apitypes.StreamReader, v *viewer) readerPlace {
	p := readerPlace{CutReader: apitypes.CutReader{Name: cmp.Or(one.Name, "unnamed"), Connection: "another user's connection"}, storesAs: one.Name}
	if one.Channel != nil && v.owns(one.Channel.User) {
		p.Name, p.Connection = one.Title(), one.Channel.ConnectionName
	}
	if one.State == apitypes.ReaderWaiting {
		p.next = math.MaxUint64
	} else if one.Offset != nil {
		p.next = *one.Offset + 1
	}
	return p
}

func describeCut(offset uint64, stored apitypes.StoredOffsets, readers []readerPlace) apitypes.StreamCut {
	offset = stored.Jumps.Skip(max(offset, stored.First))
	cut := apitypes.StreamCut{StreamID: stored.StreamID, First: offset, Messages: stored.Jumps.Messages(stored.First, offset), Readers: []apitypes.CutReader{}}
	for _, o := range stored.Offsets {
		readers = append(readers, readerPlace{CutReader: apitypes.CutReader{Name: o.Name}, next: uint64(o.Offset + 1)})
	}
	for _, p := range readers {
		p.Loses = stored.Jumps.Messages(max(p.next, stored.First), offset)
		if p.Loses > 0 {
			cut.Readers = append(cut.Readers, p.CutReader)
		}
	}
	return cut
}
