package httpserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// changeTime is the timeout for a change of users, permissions or vhosts. With a majority of
// brokers up, a change takes milliseconds.
const changeTime = 5 * time.Second

// maxRequest limits a request's body, in bytes. maxPublication is the limit for a publish.
const maxRequest, maxPublication = 64 << 10, 1 << 20

// decode parses the request's body as a JSON object. The body may be empty, and may have any text
// encoding that package savedtext reads. On failure, decode writes the error response and returns
// false.
func decode(w http.ResponseWriter, r *http.Request, into any) bool {
	return decodeUpTo(w, r, maxRequest, into)
}

func decodeUpTo(w http.ResponseWriter, r *http.Request, most int64, into any) bool {
	text, err := io.ReadAll(savedtext.NewReader(http.MaxBytesReader(w, r.Body, most)))
	switch {
	case err != nil:
		badRequest(w, err.Error())
		return false
	case len(bytes.TrimSpace(text)) == 0:
		return true
	}
	var malformed *json.SyntaxError
	var mistyped *json.UnmarshalTypeError
	switch err := json.Unmarshal(text, into); {
	case errors.As(err, &malformed), errors.As(err, &mistyped) && mistyped.Field == "":
		badRequest(w, "not_json") // RabbitMQ uses this text, even for valid JSON that is not an object.
	case mistyped != nil:
		badRequest(w, describeJSONError(mistyped))
	case err != nil:
		badRequest(w, err.Error())
	default:
		return true
	}
	return false
}

// describeJSONError turns a JSON decoding error into a message for users.
func describeJSONError(err error) string {
	var mistyped *json.UnmarshalTypeError
	if !errors.As(err, &mistyped) {
		return err.Error()
	}
	if mistyped.Field == "" {
		return "want an object"
	}
	// Drop the names of embedded structs, which don't appear in the JSON.
	path := slices.DeleteFunc(strings.Split(strings.ToLower(mistyped.Field), "."), func(name string) bool { return strings.HasSuffix(name, "request") })
	return strings.Join(path, ".") + ": want " + jsonName(mistyped.Type) + ", not " + mistyped.Value
}

// jsonName describes a Go type in JSON terms.
func jsonName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return jsonName(t.Elem())
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "text"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Struct, reflect.Map:
		return "an object"
	default:
		return "a number"
	}
}

// change runs f with the timeout changeTime. It responds with 201 if f created an object, and with
// 204 if f changed or deleted one. On success it logs the given message, the object's name and the
// details: see logChange.
func (s *local) change(w http.ResponseWriter, r *http.Request, did, name string, f func(*http.Request) (created bool, err error), details ...any) {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	created, err := f(r.WithContext(ctx))
	switch {
	case err != nil:
		writeFailure(w, err)
		return
	case created:
		w.WriteHeader(http.StatusCreated)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	details = append([]any{"name", name}, details...)
	if viewerOf(r).isJournaled.Load() {
		s.logOnly(r, did, details...)
	} else {
		s.logChange(r, did, details...)
	}
}

// writeFailure maps an error from the Source to an HTTP response.
func writeFailure(w http.ResponseWriter, err error) {
	kind := apitypes.KindOf(err)
	switch {
	case err == apitypes.ErrNotFound: // The error is not wrapped, so it has no details to report.
		notFound(w)
	case errors.Is(err, apitypes.ErrNotFound):
		writeErrorOfKind(w, http.StatusNotFound, "Object Not Found", err.Error(), kind)
	case errors.Is(err, apitypes.ErrForbidden):
		writeErrorOfKind(w, http.StatusUnauthorized, "not_authorised", err.Error(), kind)
	case errors.Is(err, apitypes.ErrInvalid):
		writeErrorOfKind(w, http.StatusBadRequest, "bad_request", err.Error(), kind)
	case errors.Is(err, apitypes.ErrRefused):
		writeErrorOfKind(w, http.StatusConflict, "refused", err.Error(), kind)
	case errors.Is(err, apitypes.ErrElsewhere):
		writeErrorOfKind(w, http.StatusServiceUnavailable, elsewhere, err.Error(), kind)
	default:
		writeErrorOfKind(w, http.StatusServiceUnavailable, "not_done", err.Error(), kind)
	}
}

var errTags = errors.New("tags: want a list, or text with commas")

// tagList holds a user's or a vhost's tags. In JSON it is a list or a comma-separated string.
type tagList struct {
	given bool
	tags  []string
}

// MarshalJSON implements json.Marshaler.
func (t tagList) MarshalJSON() ([]byte, error) { return json.Marshal(notNil(t.tags)) }

// UnmarshalJSON implements json.Unmarshaler.
func (t *tagList) UnmarshalJSON(text []byte) error {
	*t = tagList{given: true}
	var list string
	if json.Unmarshal(text, &list) != nil {
		if json.Unmarshal(text, &t.tags) != nil {
			return errTags
		}
		return nil
	}
	for tag := range strings.SplitSeq(list, ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			t.tags = append(t.tags, tag)
		}
	}
	return nil
}

// logChange writes an operator's change to the log and to the history. The details are pairs of a key and a
// value, and must hold no secret. The message "move started over http" gives the kind "move.started".
func (s *local) logChange(r *http.Request, did string, details ...any) {
	s.logOnly(r, did, details...)
	jobs, err := s.openJobs()
	if err != nil || jobs.Journal == nil || viewerOf(r).address == "" { // A job has no address, and its start is recorded.
		return
	}
	kind := strings.TrimPrefix(strings.TrimSuffix(did, " over http"), "a ")
	kind = strings.ReplaceAll(strings.ReplaceAll(kind, " was ", " "), " ", ".")
	e := journal.Entry{Shelf: journal.ActionsShelf, Kind: strings.ToLower(kind)}
	var pairs []string
	for i := 0; i+1 < len(details); i += 2 {
		key := details[i]
		text, isText := details[i+1].(string)
		switch {
		case !isText:
			pairs = append(pairs, fmt.Sprintf("%s=%v", key, details[i+1]))
		case key == "vhost":
			e.Vhost = text
		case e.Name == "":
			e.Name = text
		default:
			pairs = append(pairs, fmt.Sprintf("%s=%q", key, text))
		}
	}
	e.Details = strings.Join(pairs, " ")
	jobs.Journal(r.Context(), e)
}

// logOnly is like logChange, for a change that the history has already.
func (s *local) logOnly(r *http.Request, did string, details ...any) {
	s.logger.With(details...).Info(did, "by", viewerOf(r).name)
}
