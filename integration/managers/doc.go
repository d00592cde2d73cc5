// Package managers tests swarms with several managers: elections, promotions and demotions.
//
// To check that scheduled jobs survive more deaths of the leader than the default two, run `make engine`, and then:
//
//	go test ./integration/managers -run ScheduleThroughLeaderKills -timeout 0 -v -args -schedule-kills 50
package managers
