// Package upgrade proves that today's broker opens what released versions wrote.
//
// A data set is the data directories of one broker, or of a cluster, as a released
// binary left them, and what its clients know to be in there:
//
//	testdata/RELEASE/NAME.tar.gz   b1/…, b2/…, b3/… as in serve --data
//	testdata/RELEASE/NAME.json     the manifest: see there
//
// The test opens each with this version and compares every message, route, user,
// producer and setting. After a release, add its new formats to the scenario, write
// its data sets with its binary, and commit them:
//
//	make released BINARY=/path/of/mirrormq RELEASE=5636643
//
// Its clients are the scenario's. What they expect follows from what they published
// and were told, never from what a broker read back; the binary itself has to open
// the data and show the same before anything is kept.
//
// It sees brokers as their clients do, and starts them by broker.Start alone, so
// that nothing in here depends on how a broker is made.
package upgrade
