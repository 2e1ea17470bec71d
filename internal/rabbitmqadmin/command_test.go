package rabbitmqadmin

import (
	"net/http"
	"strings"
	"testing"
)

func TestGetPrintsMessagesThatAreTooLargeToFormat(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	for name, messages := range map[string]string{
		"padding":        `[{"payload":"` + long + `"}` + strings.Repeat(`,{"payload":"a"}`, 70) + `]`,
		"nested columns": `[{"` + long + `":{"a":1` + strings.Repeat(`,"a":1`, 70) + `}}]`,
	} {
		command := Command{Words: []string{"get", "queue=q", "count=99", "ackmode=ack_requeue_false"}, Options: map[string]string{"depth": "2"}}
		got := Run(command, func(string, string, []byte) (int, []byte, error) { return http.StatusOK, []byte(messages), nil })
		if got.Output != messages+"\n" || !strings.Contains(got.Error, "larger than 64 MiB") {
			t.Errorf("%s: got %d bytes and the error %q, want the messages as JSON and an error about the size", name, len(got.Output), got.Error)
		}
	}
}
