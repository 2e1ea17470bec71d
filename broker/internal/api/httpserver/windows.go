package httpserver

import (
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/sampling"
)

// maxPoints limits the number of samples in one window. maxNumbers limits the number of history
// values in one response.
const (
	maxPoints  = 2000
	maxNumbers = 1_000_000
)

// windowsOf reads RabbitMQ's lengths_age, lengths_incr, msg_rates_age and msg_rates_incr, all in seconds.
func windowsOf(r *http.Request) sampling.Windows {
	query := r.URL.Query()
	read := func(name string) sampling.Window {
		age, _ := strconv.Atoi(query.Get(name + "_age"))
		incr, _ := strconv.Atoi(query.Get(name + "_incr"))
		if age <= 0 || incr <= 0 || age/incr > maxPoints || age > 366*24*3600 {
			return sampling.Window{}
		}
		return sampling.Window{Age: time.Duration(age) * time.Second, Step: time.Duration(incr) * time.Second}
	}
	return sampling.Windows{Lengths: read("lengths"), Rates: read("msg_rates")}
}

// windowsQuery encodes the request's window parameters for forwarding to other brokers.
func windowsQuery(r *http.Request) string {
	asked := make(url.Values)
	for _, name := range []string{"lengths_age", "lengths_incr", "msg_rates_age", "msg_rates_incr"} {
		if n, err := strconv.Atoi(r.URL.Query().Get(name)); err == nil {
			asked.Set(name, strconv.Itoa(n))
		}
	}
	return asked.Encode()
}
