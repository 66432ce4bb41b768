from libo2cb.status.check_line import failed


def test_a_line_keeps_the_spaces_of_a_path_and_drops_line_breaks():
    line = failed("volumes", "one\n  line\t\x1b ", "umount '/srv/two  blanks'")
    assert str(line).endswith("one line \\x1b; do: umount '/srv/two  blanks'")
