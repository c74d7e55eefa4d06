"""An ordinary scikit-learn script, which reads data/digits.npz. With --load, it prints the accuracy of a saved model."""

import argparse

import joblib
import numpy
from sklearn.ensemble import RandomForestClassifier

parser = argparse.ArgumentParser()
parser.add_argument("--depth", type=int, default=4)
parser.add_argument("--bootstrap", action="store_true")
parser.add_argument("--load")
args = parser.parse_args()
data = numpy.load("data/digits.npz")
x, y = data["x"], data["y"]
if args.load:
    print(joblib.load(args.load).score(x[1000:], y[1000:]))
else:
    model = RandomForestClassifier(20, max_depth=args.depth, bootstrap=args.bootstrap).fit(x[:1000], y[:1000])
    joblib.dump(model, "model.joblib")
    print("accuracy:", model.score(x[1000:], y[1000:]))
