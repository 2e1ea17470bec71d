// Package upgrade proves that the current broker opens the data of released versions.
//
// A data set holds the data directories that a released binary wrote for one broker or a cluster,
// and a manifest of their expected content:
//
//	testdata/RELEASE/NAME.tar.gz   b1/…, b2/…, b3/… as in serve --data, or the file backup
//	testdata/RELEASE/NAME.json     the manifest (see manifest_test.go)
//
// The test opens each data set with this version and compares every message, route, user, producer
// and setting. After a release, extend the scenario (the clients' actions that produce the data) so
// that it uses the new formats of that release. Then write the data sets with the released binary, and
// commit them:
//
//	make released MIRRORMQ=/path/of/mirrormq RELEASE=41d4bf9c
//
// The manifest is derived from the publishes and confirms of the scenario's clients,
// never from data that a broker read back. Only the choices of hash exchanges, the migration's
// status, the packet ids of MQTT, the identities of messages, and the ids, times and addresses of events are
// observed. A data set is kept only if the released binary can itself reopen it and match the manifest.
//
// From 0.3.0 on, an archive also has the directory remote/, with the broker at the other end of the
// links and the migration (see links_test.go). From 0.6.0 on, one data set has a standby (see standby_test.go).
// From 0.7.0 on, two data sets end in the middle of moves (see interrupted_moves_test.go).
//
// The test sees brokers as clients do, and starts them only through broker.Start, so it does not
// depend on the broker's internals.
package upgrade
