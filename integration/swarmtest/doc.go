// Package swarmtest runs a whole swarm in one process, on a virtual clock and with the default timeouts. Minutes pass
// in a second, and a busy machine cannot cause an election. Use it for scenarios about order and time:
//
//	swarmtest.Run(t, swarmtest.Size{Managers: 3, Workers: 2}, func(s *swarmtest.Swarm) {
//		s.Deploy("shop", swarmtest.Service("web", 4))
//		s.Leader().Disk.Stall()
//		s.Pass(time.Minute)
//		s.Heal()
//		s.AwaitRest()
//	})
//
// Each node runs the product's manager, API, deploys, session, worker, volumes, backups and statistics, over real TLS
// and with a real Raft log (agent.go). Three things are stand-ins, and each has a Fault that makes it slow, stalled or
// cut:
//
//	network.go, conn.go  TCP between the machines and between their mesh addresses
//	engine*.go           containers, which do what their arguments say, and write to their mounts (mounts.go)
//	disk*.go             volumes and directories with one file each, unmounted disks, and the time of Raft's writes
//
// The off-site store is a real directory (backups.go). Swarm.Recover restores it on new machines, and the old ones can
// return beside them (recovery.go).
//
// In every test, the swarm checks that no healthy and reachable node is given up (observer.go), and that no volume has
// two writers or loses a write without a failover (writers.go). A test that fails prints the swarm's history, and with
// -swarm.log also the nodes' logs. Runs are not exactly repeatable, because IDs and Go's scheduler are random.
//
// The data plane, real engines, upgrades, and what package agent itself does (leaving, changing roles) need a lab.
//
// The clock advances only while all goroutines wait for a channel or a timer. If a test hangs, look for a sync.Mutex
// that is held across such a wait.
package swarmtest
