// Package cron reads the schedules of jobs, and decides which of their times get a run. It does no IO except for
// reading time zones, and has no clock: package sched calls it with the time, and stores the result.
//
// A schedule is a cron line with options: "30 2 * * * timezone=Europe/Berlin concurrency=queue missed_fires=skip".
// Without a zone it is in UTC, because the managers' own zones may differ.
//
// When clocks change, a line that names its hours fires once for each of its times: at the end of the gap if the time
// does not exist, and at the first occurrence if it exists twice. A line for every hour follows the clock as it runs,
// so that it has no pause of an hour.
//
// The library that matches the lines only sees wall-clock times, as if they were UTC. This package maps them to
// instants. Values are not safe for concurrent use.
package cron
