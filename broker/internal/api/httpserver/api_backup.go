package httpserver

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backups"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// backupHandlers serves backups and restores.
type backupHandlers struct {
	*local
	dryRunAPI *dryRunHandlers
	streams   streams
}

const (
	// streamTimeout is the timeout for each read or write on a stream.
	streamTimeout = time.Minute
	// drainTime is how long the server keeps reading an uploaded backup after refusing to restore it,
	// so that the client gets the response before the connection breaks.
	drainTime = 5 * time.Second
)

func (s *backupHandlers) backupRoutes() []route {
	return []route{
		{"backup", administrating, onGet(s.backup)},
		{"restore", administrating, onPost(s.restore)},
	}
}

// selectionOf parses the vhost and queue that the request selects. On failure it writes the error
// response.
func selectionOf(w http.ResponseWriter, r *http.Request) (selected topology.Selection, ok bool) {
	query := r.URL.Query()
	selected = topology.Selection{Vhost: query.Get("vhost"), Queue: query.Get("queue")}
	if selected.Queue != "" && selected.Vhost == "" {
		badRequest(w, "queue: a vhost is required too")
		return selected, false
	}
	return selected, true
}

func (s *backupHandlers) backup(w http.ResponseWriter, r *http.Request, _ []string) {
	selected, ok := selectionOf(w, r)
	if !ok || r.Method == http.MethodHead {
		return
	}
	out := s.streams.newStream(w, r)
	defer out.close()
	_ = out.extend(out.control.SetReadDeadline, time.Time{}) // Clear the read deadline, because its expiry would cancel the request.
	started := time.Now()
	err := s.makeBackup(r.Context(), selected, isSet(r, "gaps"), backupResponse{out, w.Header()})
	switch {
	case err != nil && out.written == 0:
		writeFailure(w, err)
	case err != nil:
		s.logger.Warn("a backup was not finished", "by", viewerOf(r).name, "bytes", out.written, "error", err)
		_ = out.control.Flush()
		panic(http.ErrAbortHandler) // The client must see that the backup is incomplete.
	default:
		s.logChange(r, "a backup was made", "vhost", selected.Vhost, "queue", selected.Queue,
			"bytes", out.written, "took", time.Since(started).Round(time.Millisecond))
	}
}

// backupResponse implements backups.LossListener. It adds a header for each loss, up to maxLossHeaders.
type backupResponse struct {
	io.Writer
	header http.Header
}

// maxLossHeaders keeps the headers within the 4 KiB that some proxies allow.
const maxLossHeaders = 5

func (b backupResponse) NoteLosses(losses []apitypes.SetAside) {
	for _, loss := range losses[:min(len(losses), maxLossHeaders)] {
		b.header.Add("X-Set-Aside", loss.String())
	}
}

func (s *backupHandlers) restore(w http.ResponseWriter, r *http.Request, _ []string) {
	selected, ok := selectionOf(w, r)
	if !ok {
		return
	}
	both := s.streams.newStream(w, r)
	defer both.close()
	_ = both.control.EnableFullDuplex() // This call can fail only with the response writers that tests use.
	started, by := time.Now(), viewerOf(r).name
	options := backups.Options{Selected: selected, Append: isSet(r, "append"), By: by}
	options.DryRun = func(ops []byte) (apitypes.DryRun, error) {
		found, _, err := s.dryRunAPI.play(w, r, ops)
		return found, err
	}
	restored, err := s.restoreBackup(r.Context(), both, options)
	_ = both.extend(both.control.SetWriteDeadline, time.Now().Add(streamTimeout))
	if err == nil {
		s.logChange(r, "a backup was restored", "queues", restored.Queues, "messages", restored.Messages, "took", time.Since(started).Round(time.Millisecond))
		for _, gap := range restored.Gaps {
			s.logger.Warn("a restored stream has a gap", "vhost", gap.Vhost, "queue", gap.Queue, "first", gap.First, "last", gap.Last)
		}
		writeJSON(w, restored)
		return
	}
	s.logger.Warn("a backup was not restored", "by", by, "error", err)
	writeFailure(w, err)
	_ = both.control.Flush()
	if both.extend(both.control.SetReadDeadline, time.Now().Add(drainTime)) == nil {
		_, _ = io.Copy(io.Discard, r.Body)
	}
}

func (s *backupHandlers) makeBackup(ctx context.Context, selected topology.Selection, withGaps bool, w io.Writer) error {
	jobs, err := s.servingJobs()
	if err != nil {
		return err
	}
	ctx, cancel := untilStopped(ctx, jobs.Life)
	defer cancel()
	if withGaps {
		return jobs.Backups.BackupWithGaps(ctx, selected, w)
	}
	return jobs.Backups.Backup(ctx, selected, w)
}

func (s *backupHandlers) restoreBackup(ctx context.Context, from io.Reader, o backups.Options) (apitypes.Restored, error) {
	jobs, err := s.servingJobs()
	if err != nil {
		return apitypes.Restored{}, err
	}
	ctx, cancel := untilStopped(ctx, jobs.Life)
	defer cancel()
	return jobs.Backups.Restore(ctx, from, o)
}

// untilStopped returns a context that also ends when the broker stops. The Server is closed only after the
// groups have stopped, so the request's own context would end too late.
func untilStopped(ctx context.Context, life Life) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(life.Context(), func() { cancel(errServerStops) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// streams tracks the backups and restores in progress.
type streams struct {
	mu      sync.Mutex
	open    map[*stream]struct{}
	stopped bool
}

var errServerStops = errors.New("the broker stops")

// stop aborts all streams, including those blocked on an idle client.
func (s *streams) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
	for one := range s.open {
		_ = one.control.SetWriteDeadline(time.Now())
		_ = one.control.SetReadDeadline(time.Now())
	}
}

// stream is a request or response body that has no time limit as long as it makes progress.
type stream struct {
	of      *streams
	w       http.ResponseWriter
	body    io.Reader
	control *http.ResponseController
	written int64
}

// newStream registers a stream. The caller must close it.
func (s *streams) newStream(w http.ResponseWriter, r *http.Request) *stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := &stream{of: s, w: w, body: r.Body, control: http.NewResponseController(w)}
	if s.open == nil {
		s.open = make(map[*stream]struct{})
	}
	s.open[one] = struct{}{}
	return one
}

func (s *stream) close() {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	delete(s.of.open, s)
}

// extend sets a deadline unless the server is stopping. The argument "set" is one of the deadline
// setters of s.control. Its error is ignored, because a setter fails only with the response writers
// that tests use.
func (s *stream) extend(set func(time.Time) error, until time.Time) error {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	if s.of.stopped {
		return errServerStops
	}
	_ = set(until)
	return nil
}

func (s *stream) Write(b []byte) (int, error) {
	if s.written == 0 {
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Cache-Control", "no-store")
	}
	if err := s.extend(s.control.SetWriteDeadline, time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	n, err := s.w.Write(b)
	s.written += int64(n)
	return n, err
}

func (s *stream) Read(b []byte) (int, error) {
	if err := s.extend(s.control.SetReadDeadline, time.Now().Add(streamTimeout)); err != nil {
		return 0, err
	}
	n, err := s.body.Read(b)
	if err != nil {
		_ = s.extend(s.control.SetReadDeadline, time.Time{}) // Clear the read deadline, because its expiry would cancel the request.
	}
	return n, err
}
