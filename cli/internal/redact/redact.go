// Package redact removes the credentials of URIs from log lines and error messages.
package redact

import (
	"log/slog"
	"regexp"
	"strings"
)

// Patterns are used instead of a URI parser, because errors often quote malformed URIs. Besides the
// password, the patterns hide the user name, because NATS puts its token there. They also hide the
// query parameter "password". In RabbitMQ's URIs, that parameter holds the password of a key file.
var (
	userInfo      = regexp.MustCompile(`://\S*@`)
	queryPassword = regexp.MustCompile(`([?&]password=)[^\s&"]+`)
)

// example is the placeholder that messages use to show the form of a URI. It is not redacted.
const example = "://user:password@"

// URIs returns the text with *** in place of the credentials of all URIs, whatever their scheme.
func URIs(text string) string {
	if !strings.Contains(text, "://") {
		return text
	}
	return userInfo.ReplaceAllStringFunc(queryPassword.ReplaceAllString(text, "$1***"), func(found string) string {
		if strings.EqualFold(found, example) {
			return found
		}
		return "://***@"
	})
}

// Attr redacts the URIs in the value of a log attribute. Use it as slog.HandlerOptions.ReplaceAttr.
func Attr(_ []string, a slog.Attr) slog.Attr {
	if kind := a.Value.Kind(); kind == slog.KindString || kind == slog.KindAny {
		text := a.Value.String()
		if redacted := URIs(text); redacted != text {
			return slog.String(a.Key, redacted)
		}
	}
	return a
}
