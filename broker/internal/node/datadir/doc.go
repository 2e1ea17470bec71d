// Package datadir owns the small files of a broker's data directory. They say who this broker is, and what
// other brokers may rely on:
//
//	the cluster that the data belong to           layout.go
//	the latest member list                        members.go
//	the data directories of the other brokers     incarnations.go
//	the log positions of dropped replicas         promises.go
//	the backbone of a broker that began alone     opened.go
//	whether plain text is still allowed           stage.go
//	the cluster's time, and the wall clock's      time.go
//	whether the former release has run since      rollback.go
//	a recovery that is under way                  survive.go
//
// Each write is atomic and durable (directory.go). A checksummed second copy repairs a damaged file (shadows.go).
// Only the broker's user may read the directory (private.go). Any of its folders may be a volume (folders.go).
package datadir
