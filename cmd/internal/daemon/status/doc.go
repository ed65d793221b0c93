// Package status defines the document that stewardd serves at /status.json, and reads it on the same machine.
// It is information only: no program changes anything because of it.
//
// [Healings] and [Renewals] have the last results of steward-heal.service and steward-renew.service, which
// stewardd reports.
package status
