package mqttsessions

import "github.com/mirrormq/mirrormq/internal/base"

// NewHolder returns the id for a new holder, which counts as running until EndHolder. The steward disconnects
// each session that names this broker and a holder that does not run.
func (r *Registry) NewHolder() uint64 {
	id := base.RandomID()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.running[id] = true
	return id
}

// EndHolder ends the use of an id. If the holder's last change has failed, a session may still have that holder,
// so EndHolder leaves the session to the steward.
func (r *Registry) EndHolder(id uint64, failure error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.running, id)
	if failure != nil {
		r.mu.news.HolderFailed = true
		r.signal()
	}
}

// IsRunning reports whether a connection or a task of this broker uses a holder's id.
func (r *Registry) IsRunning(id uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.running[id]
}

// News tells the steward why work may have become due.
type News struct {
	HolderReplaced bool // a session has lost its holder, at any broker
	HolderFailed   bool // a session may name a holder of this broker that no longer runs
}

// NoteChange must follow each change of the sessions or the retained messages. It does not block.
func (r *Registry) NoteChange(holderReplaced bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if holderReplaced {
		r.mu.news.HolderReplaced = true
	}
	r.signal()
}

func (r *Registry) signal() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// Changed returns a channel that gets a value after NoteChange, and after a holder has failed. Only the steward
// may receive from it.
func (r *Registry) Changed() <-chan struct{} { return r.changed }

// TakeNews returns the news since the last call.
func (r *Registry) TakeNews() News {
	r.mu.Lock()
	defer r.mu.Unlock()
	taken := r.mu.news
	r.mu.news = News{}
	return taken
}
