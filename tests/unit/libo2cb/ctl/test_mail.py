"""The program that sends the mails, with a sendmail that writes them into files."""

from dataclasses import replace
from email import message_from_bytes, policy

import pytest

from libo2cb.command.common import Failure
from libo2cb.ctl.mail import run_once
from libo2cb.status.facts import Facts, Space
from tests.unit import samples

OK = Facts(samples.o2cb(), samples.ocfs2())


class Host:
    def __init__(self, home):
        self.home, self.files = home, (home / "run/mail.json", home / "var/mail.json")
        (home / "sendmail").write_text(f'#!/bin/sh\ncd {home}; [ ! -e broken ] && cat >"mail$(date +%s%N) $*"\n')
        (home / "sendmail").chmod(0o755)

    def sample(self, percent, now=1000, boot="first", point="/srv/vm"):
        run_once(replace(OK, spaces=(Space(point, "", 100 << 30, (100 - percent) << 30),)), boot, now, self.files)

    def mails(self):
        files = sorted(self.home.glob("mail* -i root"))
        return [message_from_bytes(file.read_bytes(), policy=policy.default) for file in files]


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    return Host(tmp_path)


def test_a_mail_is_sent_once_and_its_end_follows_a_reboot(host):
    host.sample(90)
    host.sample(90, 1030)
    host.files[0].unlink()
    for percent, now in ((90, 30), (10, 60), (10, 180), (10, 210)):
        host.sample(percent, now, "second")
    assert [mail["Subject"].partition(": ")[2] for mail in host.mails()] == [
        "/srv/vm is 90 % full",
        "/srv/vm is below 85 % again",
    ]


def test_a_sample_without_news_writes_nothing(host):
    host.sample(90)
    before = [file.read_bytes() for file in host.files]
    host.sample(91, 1030)
    assert [file.read_bytes() for file in host.files] == before


def test_mails_that_sendmail_has_refused_follow_in_order(host):
    (host.home / "broken").touch()
    for percent in (90, 96):
        with pytest.raises(Failure, match="sendmail has failed"):
            host.sample(percent)
    (host.home / "broken").unlink()
    host.sample(96)
    host.sample(96)
    assert [mail["Subject"][-9:] for mail in host.mails()] == ["90 % full", "96 % full"]


@pytest.mark.parametrize("unwritable", ["run", "var"])
def test_one_unwritable_directory_neither_stops_the_mails_nor_repeats_them(host, unwritable):
    (host.home / unwritable).touch()
    host.sample(90)
    host.sample(90)
    assert len(host.mails()) == 1


def test_without_any_memory_there_is_an_error_and_no_flood(host):
    (host.home / "run").touch()
    (host.home / "var").touch()
    with pytest.raises(Failure, match="make room"):
        host.sample(90)
    assert host.mails() == []


@pytest.mark.parametrize("content", ["", "[]", '{"version": 1, "state": 5}', '{"version": 2}'])
def test_a_damaged_file_counts_as_none(host, content):
    host.sample(90)
    host.files[0].write_text(content)
    host.sample(90)
    assert len(host.mails()) == 1


@pytest.mark.parametrize("point", ["/srv/größe", "/srv/a\nBcc: other\n.\n", "/srv/\udcff", "/srv/" + "x" * 2000])
def test_a_mount_point_stays_text(host, point):
    host.sample(90, point=point)
    host.sample(90, point=point)
    [mail] = host.mails()
    assert (mail["To"], mail["Bcc"]) == ("root", None)
    assert mail["Subject"].endswith("is 90 % full")
    assert "systemctl mask --now ocfs2-mail.timer" in mail.get_content()
