package broker

import "github.com/mirrormq/mirrormq/broker/internal/node/survivor"

// Survivor is a stopped broker whose cluster has permanently lost its majority. Survivor.Lacks
// compares the broker with another survivor. Survivor.Adopt takes that one's replicas where it is ahead.
// Survivor.Begin turns the broker into a new cluster with one member, and Survivor.Close leaves the broker unchanged.
type Survivor = survivor.Survivor

// SurvivingGroup describes a survivor's replica of a group.
type SurvivingGroup = survivor.Group

// OpenSurvivor reads a stopped broker's data. The broker's name may be empty if the data directory
// records it. The directory stays locked until Close.
func OpenSurvivor(data, name string) (*Survivor, error) { return survivor.Open(data, name) }

// ReadSurvivor is like OpenSurvivor, but changes no file, and so works on a disk that is mounted read-only. The result
// serves for Salvage, Survivor.Lacks and as the argument of Survivor.Adopt, and refuses Survivor.Begin.
func ReadSurvivor(data, name string) (*Survivor, error) { return survivor.Read(data, name) }
