"""The o2cb service conflicts only if it would start a cluster, because Debian always enables it."""

import pytest

from libo2cb.ctl.check.stacks import check_other_stacks


@pytest.mark.parametrize("link", ["etc/rc2.d/S01o2cb", "etc/systemd/system/multi-user.target.wants/o2cb.service"])
@pytest.mark.parametrize(("enabled", "found"), [("false", 0), ("true", 1), ('"true"', 1)])
def test_the_o2cb_service_conflicts_only_if_it_would_start_a_cluster(tmp_path, link, enabled, found):
    (tmp_path / "etc/default").mkdir(parents=True)
    (tmp_path / "etc/default/o2cb").write_text(f"# O2CB_ENABLED=true\nO2CB_ENABLED={enabled}\n")
    assert not check_other_stacks("classic", tmp_path)
    (tmp_path / link).parent.mkdir(parents=True)
    (tmp_path / link).symlink_to("elsewhere")
    assert len(check_other_stacks("classic", tmp_path)) == found


@pytest.mark.parametrize(("kind", "found"), [('class="ocf" provider="heartbeat"', True), ('class="systemd"', False)])
def test_an_lvmlockd_resource_is_reported_for_the_agent_but_not_for_the_systemd_unit(tmp_path, kind, found):
    cib = tmp_path / "var/lib/pacemaker/cib/cib.xml"
    cib.parent.mkdir(parents=True)
    cib.write_text(f'<cib><clone><primitive id="locks" {kind} type="lvmlockd"/></clone></cib>')
    assert any("resource locks" in line.what for line in check_other_stacks("dlm", tmp_path)) == found
