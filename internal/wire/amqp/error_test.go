package amqp

import (
	"errors"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestErrorsHaveReplyNameAndScope(t *testing.T) {
	for _, c := range []struct {
		err        *Error
		text       string
		connection bool
	}{
		{NotFound("no queue '%s' in vhost '%s'", "q", "/"), "NOT_FOUND - no queue 'q' in vhost '/'", false},
		{AccessRefused("x"), "ACCESS_REFUSED - x", false},
		{ResourceLocked("x"), "RESOURCE_LOCKED - x", false},
		{PreconditionFailed("unknown delivery tag %d", 7), "PRECONDITION_FAILED - unknown delivery tag 7", false},
		{NoRoute("x"), "NO_ROUTE - x", false},
		{ConnectionForced("x"), "CONNECTION_FORCED - x", true},
		{FrameError("x"), "FRAME_ERROR - x", true},
		{ChannelError("expected 'channel.open'"), "CHANNEL_ERROR - expected 'channel.open'", true},
		{NotAllowed("x"), "NOT_ALLOWED - x", true},
		{NotImplemented("immediate=true"), "NOT_IMPLEMENTED - immediate=true", true},
	} {
		if c.err.Text != c.text || c.err.Connection != c.connection {
			t.Errorf("got %+v, want the text %q and Connection = %t", c.err, c.text, c.connection)
		}
		var e *Error
		if err := error(c.err); !errors.As(err, &e) || !strings.HasSuffix(err.Error(), c.text) {
			t.Errorf("got %v, want an *Error that ends in %q", err, c.text)
		}
	}
}

func TestReplyCodesCloseChannelOrConnectionAsInRabbitMQ(t *testing.T) {
	constructors := []func(string, ...any) *Error{
		ContentTooLarge, NoRoute, NoConsumers, ConnectionForced, InvalidPath, AccessRefused, NotFound, ResourceLocked,
		PreconditionFailed, FrameError, SyntaxError, CommandInvalid, ChannelError, UnexpectedFrame, ResourceError,
		NotAllowed, NotImplemented, InternalError,
	}
	for _, make := range constructors {
		e := make("x")
		soft := (e.Code >= 311 && e.Code <= 313) || (e.Code >= 403 && e.Code <= 406)
		if e.Connection == soft || ReplyName(e.Code) == "" {
			t.Errorf("code %d: Connection is %t and the name is %q, want %t and a non-empty name", e.Code, e.Connection, ReplyName(e.Code), !soft)
		}
	}
}

func TestReplyTextsFitAShortStringAndEndOnARune(t *testing.T) {
	for n := 200; n < 300; n++ {
		for _, rune := range []string{"a", "é", "本", "🐇", "\x80", "\xff"} {
			e := NotFound("%s%s", strings.Repeat("x", n%7), strings.Repeat(rune, n))
			if len(e.Text) > 255 {
				t.Fatalf("the text has %d bytes, want at most 255", len(e.Text))
			}
			if rune != "\x80" && rune != "\xff" && !utf8.ValidString(e.Text) {
				t.Fatalf("the text was truncated inside a rune: %q", e.Text[240:])
			}
			if len(e.Text) < 249 && len(e.Text) != len("NOT_FOUND - ")+n%7+n*len(rune) {
				t.Fatalf("the text was truncated to %d bytes, want at least 249", len(e.Text))
			}
		}
	}
	if got := truncateText(strings.Repeat("a", 256)); got != strings.Repeat("a", 252)+"..." {
		t.Errorf("the truncated text is %q, want 252 bytes and three dots", got)
	}
	if got := truncateText(strings.Repeat("a", 255)); len(got) != 255 || strings.HasSuffix(got, "...") {
		t.Errorf("a text that fits was cut: %q", got)
	}
}

func TestAtAndOnConnectionReturnCopies(t *testing.T) {
	e := AccessRefused("Login was refused")
	closing := e.OnConnection().At(IDConnectionStartOk)
	if e.Connection || e.Class != 0 {
		t.Errorf("the original changed: %+v", e)
	}
	if !closing.Connection || closing.Class != 10 || closing.Method != 11 {
		t.Errorf("got %+v, want a connection error at class 10, method 11", closing)
	}
	if m := closing.ConnectionClose(); m.ReplyCode != 403 || m.ReplyText != e.Text || m.ClassID != 10 || m.MethodID != 11 {
		t.Errorf("connection.close is %+v, want 403 with the error's text at class 10, method 11", m)
	}
	if m := e.At(IDQueueBind).ChannelClose(); m.ReplyCode != 403 || m.ClassID != 50 || m.MethodID != 20 {
		t.Errorf("channel.close is %+v, want 403 at class 50, method 20", m)
	}
}
