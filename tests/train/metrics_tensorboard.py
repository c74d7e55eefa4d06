"""Prints what TensorBoard's two Python readers and Python's own parsers find in a directory of metrics."""

import csv
import sys
from pathlib import Path
from xml.etree import ElementTree

from tensorboard.backend.event_processing import event_accumulator, plugin_event_accumulator

directory = Path(sys.argv[1])

scripts = event_accumulator.EventAccumulator(str(directory)).Reload()
for tag in sorted(scripts.Tags()["scalars"]):
    print("scalars", tag, *(f"{event.step}:{event.value:g}" for event in scripts.Scalars(tag)))

dashboard = plugin_event_accumulator.EventAccumulator(str(directory), size_guidance={"tensors": 0}).Reload()
for tag in sorted(dashboard.Tags()["tensors"]):
    print("tensors", tag, *(f"{event.step}:{event.tensor_proto.float_val[0]:g}" for event in dashboard.Tensors(tag)))

with (directory / "metrics.csv").open(newline="", encoding="utf-8") as file:
    print("names", *sorted({row["name"] for row in csv.DictReader(file)}))

print("panels", *(title.text for title in ElementTree.parse(directory / "metrics.svg").findall(".//{*}title")))
