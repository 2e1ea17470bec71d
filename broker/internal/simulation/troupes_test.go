package simulation

import (
	"github.com/mirrormq/mirrormq/broker/internal/simulation/mqttclients"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// troupes lists all kinds of clients.
var troupes = []stage.Troupe{
	libraryTroupe,
	mqttclients.Troupe,
}
