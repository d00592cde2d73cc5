// Package managers tests swarms with several managers: elections, promotions and demotions.
package managers
