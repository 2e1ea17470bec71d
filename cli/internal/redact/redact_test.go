package redact

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestURIsLoseTheirCredentials(t *testing.T) {
	for text, want := range map[string]string{
		`was "amqp+ssl://u:secret@h"`:           `was "amqp+ssl://***@h"`,
		"amqp://u@x:s/e#c,r@et@h:5672/v":        "amqp://***@h:5672/v",
		"nats://token@a and x://:secret@b":      "nats://***@a and x://***@b",
		"amqps://h?password=secret&heartbeat=5": "amqps://h?password=***&heartbeat=5",
		"http://h:15672 of rabbit@h":            "http://h:15672 of rabbit@h",
		"like nats://user:password@host":        "like nats://user:password@host",
	} {
		if got := URIs(text); got != want {
			t.Errorf("URIs(%s) = %s, want %s", text, got, want)
		}
	}
}

func TestNoPartOfALogLineHasAPassword(t *testing.T) {
	const uri = "amqp://u:secret@h"
	var line strings.Builder
	logger := slog.New(slog.NewJSONHandler(&line, &slog.HandlerOptions{ReplaceAttr: Attr}))
	logger.With("client", uri).Info(uri, "err", errors.New(uri), "at", []string{uri})
	if strings.Count(line.String(), "amqp://***@h") != 4 {
		t.Errorf("got %s, want four URIs without credentials", &line)
	}
}
