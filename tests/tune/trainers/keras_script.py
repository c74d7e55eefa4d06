"""An ordinary Keras script, which keeps only its best model. With --load, it prints the validation loss of a saved model."""

import argparse

import keras
import numpy


def examples(seed):
    generator = numpy.random.default_rng(seed)
    x = generator.normal(size=(64, 8))
    return x, x[:, :1] + generator.normal(size=(64, 1))


parser = argparse.ArgumentParser()
parser.add_argument("--rate", type=float, default=0.01)
parser.add_argument("--load", nargs="+")
args = parser.parse_args()
if args.load:
    print(*(keras.saving.load_model(each).evaluate(*examples(1), verbose=0) for each in args.load))
else:
    model = keras.Sequential([keras.Input((8,)), keras.layers.Dense(32, activation="relu"), keras.layers.Dense(1)])
    model.compile(keras.optimizers.Adam(args.rate), "mse")
    callbacks = [keras.callbacks.ModelCheckpoint("model.keras", save_best_only=True), keras.callbacks.CSVLogger("log.csv")]
    model.fit(*examples(0), batch_size=16, epochs=12, validation_data=examples(1), callbacks=callbacks)
