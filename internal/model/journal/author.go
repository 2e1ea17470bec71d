package journal

import (
	"context"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The values of Author.Via that are no client's protocol.
const (
	ViaHTTP        = "HTTP"
	ViaLink        = "link"
	ViaExpiry      = "expiry"
	ViaAutoDelete  = "auto-delete"
	ViaDefinitions = "definitions"
	ViaBroker      = "broker"
)

// Author says who has made a change.
type Author struct {
	User, Address string // "" if the broker has acted by itself
	Via           string // a protocol, or the broker's reason
	Broker        string
}

// Requester knows the author of the changes that are made under a context.
type Requester interface {
	Author() Author
	// Journaled is called if the journal has got an entry that says what the request has done.
	Journaled()
}

// Author and Journaled implement Requester.
func (a Author) Author() Author { return a }
func (Author) Journaled()       {}

type requesterKey struct{}

// WithRequester returns a context whose changes have the requester's author.
func WithRequester(ctx context.Context, r Requester) context.Context {
	return context.WithValue(ctx, requesterKey{}, r)
}

// RequesterOf returns nil if the context has none.
func RequesterOf(ctx context.Context) Requester {
	r, _ := ctx.Value(requesterKey{}).(Requester)
	return r
}

// Append encodes the author.
func (a Author) Append(dst []byte) []byte {
	return varint.AppendTexts(dst, clip(a.User, maxName), clip(a.Address, maxName), clip(a.Via, maxName), clip(a.Broker, maxName))
}

// ParseAuthor undoes Author.Append.
func ParseAuthor(r *varint.Reader) Author { return Author{r.Text(), r.Text(), r.Text(), r.Text()} }

// clip shortens a text to at most the given number of bytes.
func clip(text string, most int) string {
	const mark = "…"
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most-len(mark)], "") + mark
}
