package api

import (
	"net/http"
	"regexp"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// reasons gives kinds to the answers of RabbitMQ, which sends none. It has only the
// kinds that a command reads. Each pattern is anchored, because the rest of a reason quotes names. The first row
// that fits wins.
var reasons = []struct {
	status  int
	pattern func() *regexp.Regexp
	kind    amqp.Kind
}{
	{http.StatusBadRequest, base.LazyRegexp(` not empty$`), amqp.KindNotEmpty},
	{http.StatusBadRequest, base.LazyRegexp(` in use$`), amqp.KindInUse},
	{http.StatusBadRequest, base.LazyRegexp(`^vhost_or_user_not_found$`), apitypes.KindNoUserOrVhost},
	{http.StatusUnauthorized, base.LazyRegexp(`connection limit \(\d+\) is reached$`), amqp.KindLimitReached},
	{http.StatusUnauthorized, base.LazyRegexp(`^Access refused`), amqp.KindNoPermission},
	{http.StatusUnauthorized, base.LazyRegexp(`^User not authorised to access virtual host$`), amqp.KindNoPermission},
	{
		http.StatusUnauthorized,
		base.LazyRegexp(`(?s)^(message \d+: )?(\d+ )?([A-Z_]+ - )?((configure|write|read) )?access to .* refused for user '`),
		amqp.KindNoPermission,
	},
	{http.StatusConflict, base.LazyRegexp(`' is a stream, which keeps its messages: copy them with a shovel$`), amqp.KindIsStream},
	{http.StatusConflict, base.LazyRegexp(`^` + apitypes.LinkObstacle), apitypes.KindLinkObstacle},
	{http.StatusServiceUnavailable, base.LazyRegexp(`^\S+ has no majority of the brokers: `), apitypes.KindNoMajority},
}

// kindOfReason returns the kind of an answer that names none, or "".
func kindOfReason(status int, reason string) amqp.Kind {
	for _, row := range reasons {
		if row.status == status && row.pattern().MatchString(reason) {
			return row.kind
		}
	}
	return ""
}

// isBareNotFound reports whether an answer is RabbitMQ's 404, which explains nothing.
func isBareNotFound(answer apitypes.ErrorAnswer) bool { return answer.Reason == "Not Found" }
