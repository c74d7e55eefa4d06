"""Compares covey with DuckDB, Polars, pandas, pyarrow, deltalake, tarfile and Pillow on seeded input.

Usage: oracle.py DRIVER CHECK FIRST_SEED COUNT [S3_FOLDER], with the Python of `tools/deps tables`.
"""

import concurrent.futures
import csv
import datetime
import io
import json
import os
import random
import subprocess
import sys
import tarfile
import tempfile
import urllib.parse
from pathlib import Path

import deltalake
import duckdb
import pandas
import polars
import pyarrow
import pyarrow.dataset
import pyarrow.parquet
from PIL import Image, ImageFilter

SQL = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
for type_name in ("arrow.json", "test.point"):
    polars.register_extension_type(type_name, polars.Extension)  # Polars 2 treats every unknown one so
KEYS = [
    [0, 7, -3, 2**40],
    ["a", "b c", "é/=%", "007", "x+y"],
    [datetime.date(2024, 1, 3), datetime.date(1969, 12, 31), datetime.date(2024, 2, 29)],
]


class Driver:
    def __init__(self, program):
        self.child = subprocess.Popen([program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, source, to, **request):
        assert self.child.stdin and self.child.stdout
        print(json.dumps({"from": str(source), "to": str(to), **request}), file=self.child.stdin, flush=True)
        return json.loads(self.child.stdout.readline())

    def write(self, source, to, **request):
        answer = self.ask(source, to, **request)
        assert "error" not in answer, (answer, source, request)
        return answer

    def read(self, source, folder, **request):
        (folder / "result.parquet").unlink(missing_ok=True)  # it would not be replaced if all input is skipped
        answer = self.write(source, folder / "result.parquet", **request)
        return pyarrow.parquet.ParquetFile(folder / "result.parquet").read(), answer


def same(found, expected):
    assert found == expected, f"\ncovey:  {str(found)[:1500]}\noracle: {str(expected)[:1500]}"


def rows_of(table):
    return sorted(table.to_pylist(), key=lambda row: row["id"])


def save(table, path):
    path.parent.mkdir(parents=True, exist_ok=True)
    pyarrow.parquet.write_table(table, path)
    return path


def check_layouts(rng, folder, drivers, _):
    """Hive keys equal DuckDB's for every spelling of a path, and each file is read or listed."""
    values = rng.choice([*KEYS, ["2024-01-03 10:00:00", "2024-01-04T00:00:01.5"], ["2024-01-03", "7"], ["1.5", "true"], [0.5, 2.0, 10.0]])
    is_stored = isinstance(values[0], float)
    paths = []
    root = folder / rng.choice(["t", "a b", "é", "_t", ".t"])
    visible: list[Path] = []
    hidden: list[Path] = []
    for i in range(rng.randint(1, 5)):
        value = None if i > 0 and rng.random() < 0.15 else rng.choice(values)
        text = "__HIVE_DEFAULT_PARTITION__" if value is None else urllib.parse.quote(str(value), safe=rng.choice(["", " :"]))
        start = rng.choice(["part", "a b", "ü", "x=1", "50%", "_DSC", ".old"]) if i > 0 else "first"
        columns = {"id": [i], "k": pyarrow.array([value], pyarrow.float64())} if is_stored else {"id": [i]}
        path = save(pyarrow.table(columns), root / f"k={text}" / rng.choice(["", "sub", "a/b"]) / f"{start}{i}.parquet")
        paths.append(path)
    for path in paths:
        others = [each for each in path.parent.iterdir() if each.name[0] not in "._"]
        is_read = path.name[0] not in "._" or (path.name[0] == "_" and (not others or any(each.is_file() for each in others)))
        (visible if is_read else hidden).append(path)
    (root / "_SUCCESS").touch()
    query = "FROM read_parquet(?, hive_partitioning = ?)"
    expected = pyarrow.table(SQL.execute(query, [[str(each) for each in visible], not is_stored]).arrow())
    # DuckDB makes every key text that has a null.
    with_values = [str(each) for each in visible if "__HIVE" not in str(each)]
    expected = expected.cast(pyarrow.table(SQL.execute(query, [with_values, not is_stored]).arrow()).schema)
    (folder / "link").symlink_to(root)
    spellings = [(folder, root), (folder, f"./{root.name}/"), (root, "."), (visible[0].parent, os.path.relpath(root, visible[0].parent))]
    spellings += [(folder, "link"), (root, "**/*.parquet"), (root, "k=*"), (folder, root.as_uri())]
    for cwd, path in rng.sample(spellings, 2):
        found, answer = drivers[0].read(path, folder, cwd=str(cwd))
        same(found.schema.types, expected.schema.types)
        same(rows_of(found), rows_of(expected))
        same(sorted(Path(each).name for each in answer["ignored"]), sorted(each.name for each in hidden))
    one = rng.choice(visible)
    same(drivers[0].read(one.name, folder, cwd=str(one.parent))[0], drivers[0].read(one, folder, cwd="/")[0])
    found, answer = drivers[0].read(root, folder, plan="binary")
    same(sorted(found["path"].to_pylist() + answer["ignored"]), sorted(str(each) for each in visible + hidden))


def check_outputs(rng, folder, drivers, _):
    """Other programs read an output folder as it is."""
    values, keys, as_csv = rng.choice(KEYS), rng.choice(["", "k"]), rng.random() < 0.25
    out = folder / "out"
    expected: list[dict] = []
    for step in range(rng.randint(1, 2)):
        rows = [{"id": 10 * step + i, "k": rng.choice(values)} for i in range(rng.randint(1, 5))]
        mode = rng.choice(["append", "overwrite"])
        expected = expected + rows if mode == "append" else rows
        source = save(pyarrow.Table.from_pylist(rows), folder / "in.parquet")
        drivers[0].write(source, out, mode=mode, partition_by=keys, **{"as": "csv" if as_csv else "parquet"})
    if as_csv:
        tables = [polars.scan_csv(out, infer_schema=False).collect().to_arrow(), pyarrow.dataset.dataset(out, format="csv").to_table()]
    else:
        tables = [polars.read_parquet(out).to_arrow(), pyarrow.parquet.read_table(out), pyarrow.table(pandas.read_parquet(out))]
        tables.append(pyarrow.table(SQL.execute("FROM read_parquet(?)", [str(out)]).arrow()))
    for table in tables:
        same(sorted(int(each) for each in table["id"].to_pylist()), [row["id"] for row in expected])
    if not as_csv:
        same([str(row["k"]).lstrip("0") for row in rows_of(tables[-1])], [str(row["k"]).lstrip("0") for row in expected])


def check_delta(rng, folder, drivers, remote):
    """Writes of covey and of deltalake alternate and race, and both then read the rows of a model."""
    table = f"{remote}/{folder.name}" if remote else str(folder / "table")
    options = {"allow_http": "true", "conditional_put": "etag"} if remote else None
    values, keys = rng.choice(KEYS), rng.choice([[], ["k"], ["k"]])
    key = pyarrow.field("k", pyarrow.array(values).type)
    fields = [pyarrow.field("id", pyarrow.int64(), nullable=False, metadata={"comment": "kept"}), key]
    deltalake.DeltaTable.create(table, pyarrow.schema(fields), partition_by=keys, name="n", description="d", storage_options=options,
                                configuration={"delta.logRetentionDuration": "interval 9 days"})  # fmt: skip
    numbers = iter(range(10**6))

    def draw(choices):
        rows = [{"id": next(numbers), "k": rng.choice(choices), **{each.name: "x" for each in fields[2:]}} for _ in range(rng.randint(1, 3))]
        return pyarrow.Table.from_pylist(rows, pyarrow.schema(fields))

    def write(writer, rows, mode, **request):
        if writer == 2:
            schema_mode = "merge" if request else None
            return deltalake.write_deltalake(table, rows, mode=mode, schema_mode=schema_mode, storage_options=options)
        return drivers[writer].write(save(rows, folder / f"{writer}.parquet"), table, mode=mode, **request, **{"as": "delta"})

    def describe():
        now = deltalake.DeltaTable(table, storage_options=options)
        about = now.metadata()
        first = json.loads(now.schema().to_json())["fields"][0]
        return about.id, about.name, about.description, about.partition_columns, about.configuration, about.created_time, first

    before = describe()
    model: list[dict] = []
    for _ in range(rng.randint(2, 4)):
        step = rng.choice(["append", "overwrite", "race", "widen", "replace", "checkpoint", "delete"])
        if step == "checkpoint":
            deltalake.DeltaTable(table, storage_options=options).create_checkpoint()
        elif step == "delete":
            deltalake.DeltaTable(table, storage_options=options).delete("id % 2 = 0")
            model = [row for row in model if row["id"] % 2]
        elif step == "race":
            parts = [draw([*values, None]) for _ in range(3)]
            with concurrent.futures.ThreadPoolExecutor(3) as pool:
                list(pool.map(write, range(3), parts, ["append"] * 3))
            model += [row for part in parts for row in part.to_pylist()]
        elif step == "replace" and keys:
            value = rng.choice(values)
            rows = draw([value])
            write(0, rows, "", replace=str(value))
            model = [row for row in model if row["k"] != value] + rows.to_pylist()
        else:
            widens = step == "widen"
            if widens:
                fields.append(pyarrow.field(f"c{len(fields)}", pyarrow.string()))
            rows = draw([*values, None])
            mode = "overwrite" if step == "overwrite" else "append"
            writer = rng.choice([0, 0, 2])
            write(writer, rows, mode, **({"add_columns": True} if widens else {}))
            if writer == 2:
                before = describe()  # deltalake drops the table's name when it adds a column
            model = (model if mode == "append" else []) + rows.to_pylist()
    expected = rows_of(pyarrow.Table.from_pylist(model, pyarrow.schema(fields)))
    same(rows_of(drivers[0].read(table, folder)[0]), expected)
    query = deltalake.QueryBuilder().register("t", deltalake.DeltaTable(table, storage_options=options))
    same(rows_of(pyarrow.table(query.execute("SELECT * FROM t").read_all())), expected)
    same(describe(), before)


def check_appends(rng, folder, drivers, _):
    """A repeated append adds only new files, after deltalake has appended, compacted, vacuumed and replaced the log with a checkpoint."""
    table, model = folder / "table", []
    for step in range(4):
        if step == 0 or rng.random() < 0.5:
            model.append({"id": step})
            save(pyarrow.Table.from_pylist(model[-1:]), folder / "in" / f"{rng.random()}.parquet")
        rng.choice(drivers).write(folder / "in", table, mode="append", resume=True, **{"as": "delta"})
        model.append({"id": 100 + step})
        deltalake.write_deltalake(table, pyarrow.Table.from_pylist(model[-1:]), mode="append")
        if rng.random() < 0.5:
            deltalake.DeltaTable(table).optimize.compact()
            deltalake.DeltaTable(table).vacuum(0, dry_run=False, enforce_retention_duration=False, full=True)
        if rng.random() < 0.5:
            deltalake.DeltaTable(table).alter.set_table_properties({"delta.setTransactionRetentionDuration": "interval 0 seconds"})
            forget_commits(table)
    same(rows_of(drivers[0].read(table, folder)[0]), rows_of(pyarrow.Table.from_pylist(model)))
    same(rows_of(polars.read_delta(str(table)).to_arrow()), rows_of(pyarrow.Table.from_pylist(model)))
    version = deltalake.DeltaTable(table).version()
    model.append({"id": 50})
    save(pyarrow.Table.from_pylist(model[-1:]), folder / "in" / "last.parquet")
    drivers[0].write(folder / "in", table, mode="append", resume=True, **{"as": "delta"})
    deltalake.DeltaTable(table).restore(version)
    drivers[0].write(folder / "in", table, mode="append", resume=True, **{"as": "delta"})
    same(rows_of(drivers[0].read(table, folder)[0]), rows_of(pyarrow.Table.from_pylist(model)))

    # The ledger cannot tell which rows the table has after an overwrite, or after a restore that the log has lost.
    if rng.random() < 0.5:
        deltalake.write_deltalake(table, pyarrow.Table.from_pylist(model[:-1]), mode="overwrite")
    else:
        deltalake.DeltaTable(table).restore(version)
        deltalake.DeltaTable(table).alter.set_table_properties({"delta.logRetentionDuration": "interval 0 seconds"})
        forget_commits(table)
    assert "has been overwritten" in drivers[0].ask(folder / "in", table, mode="append", resume=True, **{"as": "delta"})["error"]
    same(rows_of(drivers[0].read(table, folder)[0]), rows_of(pyarrow.Table.from_pylist(model[:-1])))


def forget_commits(table):
    deltalake.DeltaTable(table).create_checkpoint()
    for commit in sorted((table / "_delta_log").glob("*.json"))[:-1]:
        commit.unlink()


def check_sources(rng, folder, drivers, _):
    """An append has each row of a Delta table once, whenever deltalake compacts that, and refuses rows that it has updated."""
    table, out, keys = folder / "table", folder / "out", rng.choice([None, ["k"]])
    model: list = []
    for step in range(5):
        for _ in range(rng.randrange(3) if step else 1):
            rows = [{"id": len(model) + i, "k": rng.randrange(2)} for i in range(3)]
            model += rows
            deltalake.write_deltalake(table, pyarrow.Table.from_pylist(rows), mode="append", partition_by=keys)
            if rng.random() < 0.5:
                deltalake.DeltaTable(table).optimize.compact()
        drivers[0].write(table, out, mode="append", resume=True)
        if rng.random() < 0.3:
            forget_commits(table)
            deltalake.DeltaTable(table).vacuum(0, dry_run=False, enforce_retention_duration=False)
    deltalake.DeltaTable(table).update({"id": "-1"}, predicate="id = 0")
    assert "updated" in drivers[0].ask(table, out, mode="append", resume=True)["error"]
    same(rows_of(drivers[0].read(out, folder)[0]), model)


def check_text_tables(rng, folder, drivers, _):
    """What pandas, Polars, DuckDB and the csv module write is read back equal."""
    pieces = ["a", "Zoë", " ", "  b", ",", ";", "\t", '"', "\n", "'", "38", "#", "NA x"]
    makers = {
        "count": lambda: rng.randrange(-(10**12), 10**12),
        "score": lambda: rng.uniform(-1, 1) * 10 ** rng.randrange(-9, 12),
        "flag": lambda: rng.random() < 0.5,
        "day": lambda: datetime.date(2000, 1, 1) + datetime.timedelta(rng.randrange(9999)),
        "text": lambda: "".join(rng.choices(pieces, k=rng.randrange(1, 4))),
    }
    names = rng.sample(sorted(makers), rng.randrange(1, 6))
    rows = [{name: None if rng.random() < 0.3 else makers[name]() for name in names} for _ in range(rng.choice([1, 5, 150]))]
    rows.append({name: "end" if name == "text" else makers[name]() for name in names})  # last rows of nulls are left out
    table = pyarrow.Table.from_pylist(rows)
    for writer in ("pandas", "polars", "duckdb", "csv"):
        delimiter = rng.choice(",\t")
        path = folder / (writer + (".csv" if delimiter == "," else ".tsv"))
        if writer == "pandas":
            pandas.DataFrame(rows, dtype=object).to_csv(path, sep=delimiter, index=False)
        elif writer == "polars":
            polars.DataFrame(table).write_csv(path, separator=delimiter)
        elif writer == "duckdb":
            SQL.from_arrow(table).write_csv(str(path), sep=delimiter)
        else:
            with path.open("w", newline="") as file:
                csv.writer(file, delimiter=delimiter).writerows([names, *(row.values() for row in rows)])
        quotes_nulls = names == ["text"] and writer in ("pandas", "csv")  # they write "" to avoid an empty line
        expected = [{"text": row["text"] or ""} for row in rows] if quotes_nulls else rows
        (folder / "result.parquet").unlink(missing_ok=True)
        answer = drivers[0].ask(path, folder / "result.parquet")
        is_table_without_quoting = all(line.count("\t") == len(names) - 1 for line in path.read_text().splitlines())
        if delimiter == "\t" and is_table_without_quoting and "csv.quoting" in answer.get("error", ""):
            continue
        assert "error" not in answer, (writer, answer, path.read_text()[:500])
        same(pyarrow.parquet.read_table(folder / "result.parquet").to_pylist(), expected)


def check_extensions(rng, folder, drivers, _):
    """Polars still reads a Delta table whose columns have extension types, after covey has written to it."""
    text = pyarrow.array(["[1]"], pyarrow.json_())
    point = pyarrow.field("point", pyarrow.binary(), metadata={"ARROW:extension:name": "test.point", "ARROW:extension:metadata": "xy"})
    columns = {"text": text, "member": pyarrow.StructArray.from_arrays([text], ["text"])}
    rows = pyarrow.table({"id": [0], "k": [7], **columns}).append_column(point, [[b"p"]])
    table = folder / "table"
    deltalake.write_deltalake(table, rows, partition_by=rng.choice([None, ["k"]]))
    before = polars.read_delta(str(table))
    assert isinstance(before.schema["text"], polars.BaseExtension), before.schema
    mode = rng.choice(["append", "overwrite"])
    drivers[0].write(save(rows, folder / "in.parquet"), table, mode=mode, **{"as": "delta"})
    expected = rows.to_pylist() * (2 if mode == "append" else 1)
    after = polars.read_delta(str(table))
    same((after.schema, after.to_dicts()), (before.schema, expected))
    same(drivers[0].read(table, folder)[0].to_pylist(), expected)

    # This label does not suit the column's type in Delta Lake.
    field = pyarrow.field("u", pyarrow.binary(), metadata={"ARROW:extension:name": "arrow.uuid"})
    deltalake.DeltaTable.create(folder / "ids", pyarrow.schema([field]))
    drivers[0].write(save(pyarrow.table({"u": [b"u" * 16]}), folder / "in.parquet"), folder / "ids", mode="append", **{"as": "delta"})
    same(drivers[0].read(folder / "ids", folder)[0].to_pylist(), [{"u": b"u" * 16}])


def check_functions(rng, folder, drivers, _):
    def maybe(value):
        return None if rng.random() < 0.1 else value

    schema = pyarrow.schema({"id": "int64", "k": "int64", "x": "double", "s": "string", "t": pyarrow.timestamp("us")})
    rows = [
        (i, maybe(rng.randrange(3)), maybe(rng.uniform(-9, 9)), maybe("".join(rng.choices("ab1 -é\n", k=rng.randrange(7)))),
         maybe(rng.randrange(-5 * 10**16, 10**17)))
        for i in range(rng.choice([0, 1, 30, 200]))
    ]  # fmt: skip
    source = save(pyarrow.Table.from_pylist([dict(zip(schema.names, row)) for row in rows], schema), folder / "in.parquet")
    request = {
        "pattern": rng.choice([r"(a|b)+", r"(\d)(.?)", r"^(.)", r"(.)$", r"(b*)", r"(?i)(A)|é", r"\b(\w)", r"(a.*?b)", r"(?m)^(.)$"]),
        "group": rng.randrange(2),
        "with": rng.choice(["", r"<\1>", r"\0\0"]),
        "separator": rng.choice(["-", "ab", "é"]),
        "position": rng.choice([1, 2, 3, -1, -2]),
        "format": " ".join("%" + each for each in rng.sample("aAbBdfHIjmMpSuUwWyY%", 4)),
        "offset": rng.randrange(40),
        "limit": rng.randrange(100),
    }
    query = """SELECT *, CASE WHEN regexp_matches(s, $pattern) THEN regexp_extract(s, $pattern, $group::INTEGER) END AS "found",
        regexp_replace(s, $pattern, $with, 'g') replaced, string_split(s, $separator) parts, parts[$position] part,
        strftime(t, $format) shown FROM read_parquet($source) ORDER BY id LIMIT $limit OFFSET $offset"""
    expected = pyarrow.table(SQL.execute(query, {**request, "source": str(source)}).arrow())
    same(drivers[0].read(source, folder, plan="text", block_kib=1, **request)[0].to_pylist(), expected.to_pylist())

    keys, fraction = rng.choice([[], ["k"], ["k", "other"]]), rng.choice([0, 1, rng.random()])
    query = f"""SELECT {"".join(key + ", " for key in keys)} median(x), quantile_cont((id * other)::DOUBLE, {fraction}::DOUBLE)
        FROM '{source}', (SELECT id other FROM '{source}' LIMIT 3) GROUP BY ALL"""
    found = drivers[0].read(source, folder, plan="quantiles", keys=keys, fraction=fraction, block_kib=1)[0]

    def rounded(table):
        return sorted(str([round(each, 6) + 0.0 if isinstance(each, float) else each for each in row]) for row in table)

    same(rounded(row.values() for row in found.to_pylist()), rounded(SQL.execute(query).fetchall()))


def check_shards(rng, folder, drivers, _):
    """The samples are those that tarfile wrote, and a truncated shard is never taken for a whole one."""
    compression = rng.choice(["", "", "gz"])
    shard = folder / ("a.tar.gz" if compression else "a.tar")
    expected = []
    with tarfile.TarFile.open(shard, "w:" + compression, format=rng.choice([tarfile.GNU_FORMAT, tarfile.PAX_FORMAT])) as archive:  # type: ignore
        for i in range(rng.randint(1, 30)):
            key = rng.choice(["", "v1.0/", "é/", "long" * 40 + "/"]) + str(i)
            names = rng.sample(["jpg", "cls", "depth.png"], rng.randint(1, 3))
            files = {name: rng.randbytes(rng.choice([0, 1, 512, 3000])) for name in names}
            expected.append({"shard": str(shard), "key": key, "files": [{"extension": a, "bytes": b} for a, b in files.items()]})
            for extension, content in files.items():
                member = tarfile.TarInfo(f"{key}.{extension}")
                member.size = len(content)
                archive.addfile(member, io.BytesIO(content))
        end = archive.offset
    same(drivers[0].read(shard, folder, block_kib=rng.choice([4, 64]))[0].to_pylist(), expected)
    size = shard.stat().st_size - 8 if compression else end
    os.truncate(shard, rng.choice([size, rng.randrange(size), rng.randrange(size) // 512 * 512]))
    assert str(shard) in drivers[0].ask(shard, folder / "refused.parquet").get("error", "")
    if "every row was skipped" in drivers[0].ask(shard, folder / "skipped.parquet", skip=True).get("error", ""):
        return
    found, answer = drivers[0].read(shard, folder, skip=True, block_kib=4)
    same(found.to_pylist(), expected[: found.num_rows])
    assert len(answer["skipped"]) == 1, answer


def check_images(rng, folder, drivers, _):
    """Decoding and resizing agree with Pillow, and a truncated file is skipped."""
    size = (rng.randint(20, 90), rng.choice([1, 2, 400, *range(20, 40)]))
    picture = Image.frombytes("RGB", size, rng.randbytes(3 * size[0] * size[1])).filter(ImageFilter.GaussianBlur(1))
    kind, mode = rng.choice([("JPEG", each) for each in ("RGB", "L", "CMYK")] + [("PNG", each) for each in ("RGB", "RGBA", "L", "LA", "P", "1")])
    path = folder / "in" / "a"
    path.parent.mkdir()
    picture.convert(mode).save(path, kind, progressive=rng.random() < 0.5, subsampling=rng.randrange(3))
    (folder / "in" / "b").write_bytes(path.read_bytes()[: rng.randrange(path.stat().st_size - 40)])
    # A cubic filter overshoots on dithered pixels, which Pillow clips between its two passes.
    length, is_cubic = rng.choice([0, 16, 33, 100]), rng.random() < 0.5 and mode != "1"
    expected = Image.open(path).convert("RGB")
    if length:
        width, height = (each * length // min(size) for each in size)
        left, top = round((width - length) / 2), round((height - length) / 2)
        expected = expected.resize((width, height), Image.Resampling.BICUBIC if is_cubic else Image.Resampling.BILINEAR)
        expected = expected.crop((left, top, left + length, top + length))
    found, answer = drivers[0].read(path.parent, folder, plan="images", length=length, cubic=is_cubic)
    (row,) = found.to_pylist()
    same((row["width"], row["height"]), expected.size)
    errors = [abs(a - b) for a, b in zip(row["pixels"], expected.tobytes(), strict=True)]
    # The two treat the edges differently when they resize.
    assert sum(errors) / len(errors) <= (2 if mode == "1" else 0.6) if length else max(errors) <= 1, (mode, sum(errors) / len(errors))
    assert len(answer["skipped"]) == 1 and "in/b: cannot decode" in answer["skipped"][0], answer


def main():
    program, name, first, count, *remote = sys.argv[1:]
    drivers = [Driver(program), Driver(program)]
    try:
        for seed in range(int(first), int(first) + int(count)):
            with tempfile.TemporaryDirectory() as folder:
                try:
                    globals()["check_" + name](random.Random(seed), Path(folder).resolve(), drivers, "".join(remote))
                except BaseException:
                    print(f"{name} fails with the seed {seed}", file=sys.stderr)
                    raise
    finally:
        for each in drivers:
            each.child.communicate(timeout=60)


main()
