package login

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// maxServiceAnswer is how much of the HTTP service's answer is read, in bytes.
const maxServiceAnswer = 64 << 10

// service is the backend that asks an HTTP service, with the requests of rabbitmq_auth_backend_http.
type service struct {
	*loginconf.Service
	client *http.Client
}

func (s service) login(ctx context.Context, given Credentials) (*Identity, error) {
	form := url.Values{"username": {given.User}}
	if given.Password != "" {
		form.Set("password", given.Password)
	}
	if given.Client != "" {
		form.Set("client_id", given.Client)
	}
	if given.Vhost != "" {
		form.Set("vhost", given.Vhost)
	}
	tags, err := s.ask(ctx, s.User, form)
	if errors.Is(err, errDenied) && given.vouched && given.Password != "" {
		// A service that only gives rights need not know the password, which another backend has checked.
		form.Del("password")
		if tags, err = s.ask(ctx, s.User, form); err != nil {
			err = errDenied // Many services answer a missing field with an error.
		}
	}
	if err != nil {
		return nil, err
	}
	return &Identity{Name: given.User, claims: claims{GivenTags: tags}}, nil
}

func (service) waits(Question) bool { return true }

func (s service) may(ctx context.Context, id *Identity, q Question) error {
	at, form := s.Resource, url.Values{"username": {id.Name}, "tags": {strings.Join(id.GivenTags, " ")}, "vhost": {q.Vhost}}
	if q.Kind == "" {
		at, form["ip"] = s.Vhost, []string{id.From}
	} else {
		form["resource"], form["name"], form["permission"] = []string{string(q.Kind)}, []string{q.Name}, []string{q.Action.String()}
	}
	if q.Topic {
		at, form["resource"], form["routing_key"] = s.Topic, []string{"topic"}, []string{q.Key}
		form["variable_map.username"], form["variable_map.vhost"] = form["username"], form["vhost"]
		if q.Client != "" {
			form.Set("variable_map.client_id", q.Client)
		}
	} else if q.Client != "" {
		form.Set("client_id", q.Client)
	}
	_, err := s.ask(ctx, at, form)
	return err
}

// ask returns the words that follow "allow".
func (s service) ask(ctx context.Context, at string, form url.Values) ([]string, error) {
	method, body := http.MethodGet, ""
	if s.Post {
		method, body = http.MethodPost, form.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, method, at, strings.NewReader(body))
	if err != nil {
		return nil, unavailable{withoutURL(err)}
	}
	where := r.URL.Host + r.URL.Path
	if s.Post {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header["Idempotency-Key"] = nil // The request may be repeated if an idle connection was dead.
	} else {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&"+form.Encode(), "&")
	}
	text, err := fetch(s.client, r, maxServiceAnswer)
	if status, is := errors.AsType[badStatus](err); is && s.Post && status <= http.StatusNotImplemented {
		// Frameworks refuse a POST with many statuses besides 405. Higher ones come from a proxy whose service is down.
		err = fmt.Errorf("%w; if the service takes no POST, set auth_http.http_method = get, which puts passwords into URLs", err)
	}
	if err != nil {
		return nil, unavailable{fmt.Errorf("%s: %w", where, err)}
	}
	switch words := strings.Fields(strings.ToLower(strings.TrimPrefix(string(text), "\ufeff"))); {
	case len(words) > 0 && words[0] == "allow":
		return words[1:], nil
	case len(words) > 1 && words[0] == "deny" && !repeats(string(text), form.Get("password")):
		return nil, fmt.Errorf("%w: %.200q", errDenied, strings.Join(strings.Fields(string(text))[1:], " "))
	case len(words) > 0 && words[0] == "deny":
		return nil, errDenied
	}
	return nil, unavailable{fmt.Errorf("%s: the answer is neither allow nor deny", where)}
}

// repeats reports whether an answer may quote a part of the password, however it escapes the other characters.
func repeats(answer, password string) bool {
	parts := strings.FieldsFunc(strings.ToLower(password), func(r rune) bool { return (r < 'a' || r > 'z') && (r < '0' || r > '9') })
	if len(parts) == 0 {
		return password != ""
	}
	longest := slices.MaxFunc(parts, func(a, b string) int { return len(a) - len(b) })
	return strings.Contains(strings.ToLower(answer), longest[:min(len(longest), 8)])
}

// badStatus is the error for a response that is not successful.
type badStatus int

func (s badStatus) Error() string { return fmt.Sprintf("the answer has the status %d", int(s)) }

// fetch returns the body of a successful response. Its errors omit the URL, which may hold a password.
func fetch(client *http.Client, r *http.Request, limit int64) ([]byte, error) {
	response, err := client.Do(r)
	if err != nil {
		return nil, withoutURL(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated {
		return nil, badStatus(response.StatusCode)
	}
	text, err := io.ReadAll(io.LimitReader(response.Body, limit+1))
	if int64(len(text)) > limit {
		return nil, fmt.Errorf("the answer has more than %d bytes", limit)
	}
	return text, err
}

func withoutURL(err error) error {
	if inner, is := errors.AsType[*url.Error](err); is {
		return inner.Err
	}
	return err
}
