package hint

import (
	"reflect"
	"testing"
)

func TestParse(t *testing.T) {
	for _, want := range []Text{
		{},
		F("{steward backup create}; {steward health}; then: {steward health --endpoints http://a:1,http://b:1}"),
		F("{steward member remove m1 --force %s %s %s}", "it's gone; steward defrag", "", "'"),
		F("wait ({steward backup list}), or run `{steward nospace}`"),
		F("{steward nospace}: it frees space; {steward defrag}, or {steward compact}  # slow"),
		Plain("chown steward store; this version of steward does not know it"),
		Plain(`steward defrag --force "$why"; steward plan run 'id'`),
	} {
		got := Parse(want.String())
		if got.String() != want.String() || !reflect.DeepEqual(got.Commands(), want.Commands()) {
			t.Errorf("%q became %q with the commands %v", want, got, got.Commands())
		}
	}
}
