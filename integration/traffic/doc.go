// Package traffic tests that services answer every request: the main job, and updates under load.
package traffic
