// Package places holds the directories and addresses on this machine that the commands use if the
// user names none. No other package has such a default, so package isolate can keep every test away
// from them.
package places

// Places lists the directories and addresses.
type Places struct {
	Data           string // the data directory of this machine's broker
	RabbitMQHome   string // the home of the user that runs RabbitMQ, which holds the Erlang cookie
	RabbitMQConfig string // the directory in which RabbitMQ's tools look for rabbitmq-env.conf
	AMQP, API      string // the URLs of this machine's broker
}

// The default URLs, which help texts and errors also show as examples.
const (
	DefaultAMQP = "amqp://guest:guest@127.0.0.1:5672/"
	DefaultAPI  = "http://guest:guest@127.0.0.1:15672"
)

// Local holds the places of this machine. Only tests change it.
var Local = Places{
	Data: "/var/lib/mirrormq", RabbitMQHome: "/var/lib/rabbitmq", RabbitMQConfig: "/etc/rabbitmq",
	AMQP: DefaultAMQP, API: DefaultAPI,
}
