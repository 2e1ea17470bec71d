package api

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestAnAnswerHasItsOwnKindOrThatOfItsFixedWords(t *testing.T) {
	a, err := New("http://b1")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		status     int
		reason     string
		sent, want amqp.Kind
	}{
		{400, "reworded", amqp.KindNotEmpty, amqp.KindNotEmpty},
		{400, "queue 'q' in vhost '/' not empty", "", amqp.KindNotEmpty},
		{400, "queue 'not empty' in vhost '/' in use", "", amqp.KindInUse},
		{400, "vhost_or_user_not_found", "", apitypes.KindNoUserOrVhost},
		{400, "invalid_regexp: read: vhost_or_user_not_found(", "", ""},
		{400, "", "", KindNoErrorObject},
		{401, "User not authorised to access virtual host", "", amqp.KindNoPermission},
		{401, "Access refused.", "", amqp.KindNoPermission},
		{401, "access to vhost '/' refused for user 'u'", "", amqp.KindNoPermission},
		{401, "message 7: ACCESS_REFUSED - write access to exchange 'e' in vhost '/' refused for user 'u'", "", amqp.KindNoPermission},
		{401, "access to vhost '/' refused for user 'u': connection limit (1) is reached", "", amqp.KindLimitReached},
		{401, "queue name 'amq.access refused' contains reserved prefix 'amq.*'", "", ""},
		{409, "queue 's' is a stream, which keeps its messages: copy them with a shovel", "", amqp.KindIsStream},
		{409, "the queue 'it is a stream' is exclusive", "", ""},
		{409, "the finish can't take over the shovel 's', because it reads an exchange", "", apitypes.KindLinkObstacle},
		{503, "b1 has no majority of the brokers: it can't reach b2, b3", "", apitypes.KindNoMajority},
	} {
		body, _ := json.Marshal(apitypes.ErrorAnswer{Error: "not_authorised", Reason: c.reason, Kind: c.sent})
		if got := apitypes.KindOf(a.StatusError("path", &http.Response{StatusCode: c.status}, body)); got != c.want {
			t.Errorf("%d %s: the kind is %q, want %q", c.status, c.reason, got, c.want)
		}
	}
}
