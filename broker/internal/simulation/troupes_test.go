package simulation

import (
	"github.com/mirrormq/mirrormq/broker/internal/simulation/amqp091clients"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/amqp10clients"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/mqttclients"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/shovels"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stompclients"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/streamclients"
)

// troupes lists all kinds of clients.
var troupes = []stage.Troupe{
	libraryTroupe,
	amqp091clients.Troupe,
	mqttclients.Troupe,
	shovels.Troupe,
	streamclients.Troupe,
	amqp10clients.Troupe,
	stompclients.Troupe,
}
