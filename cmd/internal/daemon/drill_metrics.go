package daemon

import "etcd-steward/backup/coord"

// The metrics of drills, whichever machine ran them.
var (
	mDrill   = metric("drill_timestamp_seconds", "When the last drill ended.")
	mDrillOK = metric("drill_ok", "0 after a failed drill, until one passes with that backup or a newer one.")

	mDrillSuccess = metric("drill_success_timestamp_seconds", "When the last successful drill ended.")
	mDrillSeconds = metric("drill_duration_seconds", "Duration of the last successful drill.")
	mDrillRestore = metric("drill_restore_seconds",
		"How long the last successful drill took until etcd answered.")
)

func collectDrills(to sink, drills []coord.Drill) {
	if len(drills) == 0 {
		return
	}
	_, failed := coord.StandingDrillFailure(drills)
	timestamp(to, mDrill, drills[0].At)
	gauge(to, mDrillOK, truth(!failed))
	if d, ok := coord.LastProvenDrill(drills); ok {
		timestamp(to, mDrillSuccess, d.At)
		gauge(to, mDrillSeconds, d.Seconds)
		gauge(to, mDrillRestore, d.RestoreSeconds)
	}
}
