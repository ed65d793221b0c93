package platform

import (
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A Moment is a reading of CLOCK_BOOTTIME. Moments of two machines or two boots cannot be compared.
type Moment struct {
	Boot string        `json:"boot"` // the kernel's ID of this boot; "": unknown
	Up   time.Duration `json:"up"`
}

// CurrentMoment returns the current moment on this machine.
func CurrentMoment() Moment {
	var up unix.Timespec
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || unix.ClockGettime(BootClock, &up) != nil {
		return Moment{}
	}
	return Moment{Boot: strings.TrimSpace(string(boot)), Up: time.Duration(up.Nano())}
}

// Since returns how long before m another moment was, or 0 if they cannot be compared.
func (m Moment) Since(before Moment) time.Duration {
	if m.Boot == "" || m.Boot != before.Boot {
		return 0
	}
	return max(0, m.Up-before.Up)
}
