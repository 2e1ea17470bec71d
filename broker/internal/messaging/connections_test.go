package messaging

import (
	"io"
	"testing"
)

func TestAConnectionWithTLSTakesFourPlacesOfTheDefaultLimit(t *testing.T) {
	for name, c := range map[string]struct {
		most, places int
		hasTLS       bool
		want         int
	}{
		"without TLS":        {most: 100, places: 100, want: 100},
		"with TLS":           {most: 100, places: 100, hasTLS: true, want: 25},
		"few files":          {most: 10, places: 100, hasTLS: true, want: 10},
		"a configured limit": {most: 100, hasTLS: true, want: 100},
	} {
		s := newTestService(nil, nil)
		s.connections = newConnections(c.most, c.places)
		var clients []*Connection
		for len(clients) <= c.most {
			client := newClient(s, io.Discard)
			client.hasTLS = c.hasTLS
			if s.connections.add(client) != nil {
				break
			}
			clients = append(clients, client)
		}
		if _, limit := s.Connections(); len(clients) != c.want || limit != c.want {
			t.Errorf("%s: %d clients get in under the limit %d, want %d for both", name, len(clients), limit, c.want)
		}
		for _, client := range clients {
			s.connections.removeClient(&client.clientInfo)
		}
		if _, limit := s.Connections(); limit != c.most {
			t.Errorf("%s: the limit is %d once all have left, want %d", name, limit, c.most)
		}
	}
}
