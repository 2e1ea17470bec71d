package stompserver

import (
	"strings"
	"testing"

	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

func frameWith(name, value string) *stomp.Frame {
	return &stomp.Frame{Command: []byte("SEND"), Headers: []stomp.Header{{Name: []byte(name), Value: []byte(value)}}}
}

func TestADestinationNamesAnExchangeAndAKey(t *testing.T) {
	c := &connection{server: &Server{}}
	c.server.TopicExchange = "amq.topic"
	var refused destination
	for text, want := range map[string]destination{
		"q":                  {declaredQueue, "", "q"},
		"/queue/a%2Fb":       {declaredQueue, "", "a/b"},
		"/amq/queue/q":       {existingQueue, "", "q"},
		"/reply-queue/a/b":   {existingQueue, "", "a/b"},
		"/topic/a.b":         {topicKey, "amq.topic", "a.b"},
		"/exchange/x":        {exchangeKey, "x", ""},
		"/exchange/x/key":    {exchangeKey, "x", "key"},
		"":                   refused,
		"/queue":             refused,
		"/queue/a/b":         refused,
		"/exchange//key":     refused,
		"/exchange/x/a/b":    refused,
		"/temp-queue/answer": refused,
		"/other/q":           refused,

		strings.Repeat("q", maxName+1): refused,
	} {
		got, err := c.destinationOf(frameWith("destination", text))
		if (err != nil) != (want == refused) || (err == nil && got != want) {
			t.Errorf("%q gives %+v and %v, want %+v", text, got, err, want)
		}
	}
}

func TestAnUnknownValueOfAFlagCountsAsMissing(t *testing.T) {
	for value, want := range map[string]bool{"true": true, "yes": true, "false": false, "FALSE": false} {
		if got := flag(frameWith("requeue", value), "requeue", true); got != want {
			t.Errorf("requeue:%s is %v, want %v", value, got, want)
		}
	}
}

func TestASenderCanNotSetTheBrokersHeaders(t *testing.T) {
	for name, want := range map[string]bool{"ack": true, " message-id\t": true, "\ufeffUser-ID": true, "acks": false} {
		if got := isReserved([]byte(name)); got != want {
			t.Errorf("%q is reserved: %v, want %v", name, got, want)
		}
	}
}
