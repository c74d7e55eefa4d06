"""An ordinary Lightning script. With --load, it prints the validation loss of a checkpoint."""

import argparse

import lightning
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader, TensorDataset


class Regressor(lightning.LightningModule):
    def __init__(self, rate):
        super().__init__()
        self.save_hyperparameters()
        self.layers = torch.nn.Sequential(torch.nn.Linear(8, 32), torch.nn.ReLU(), torch.nn.Linear(32, 1))

    def training_step(self, batch):
        return torch.nn.functional.mse_loss(self.layers(batch[0]), batch[1])

    def validation_step(self, batch):
        self.log("val_loss", self.training_step(batch), prog_bar=True)

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), self.hparams.rate)


def loader(seed):
    generator = torch.Generator().manual_seed(seed)
    x = torch.randn(64, 8, generator=generator)
    return DataLoader(TensorDataset(x, x[:, :1] + torch.randn(64, 1, generator=generator)), batch_size=16, shuffle=seed == 0)


parser = argparse.ArgumentParser()
parser.add_argument("--rate", type=float, default=0.01)
parser.add_argument("--load")
args = parser.parse_args()
if args.load:
    evaluator = lightning.Trainer(logger=False, enable_progress_bar=False)
    print(evaluator.validate(Regressor.load_from_checkpoint(args.load), loader(1), verbose=False)[0]["val_loss"])
else:
    trainer = lightning.Trainer(max_epochs=8, callbacks=[ModelCheckpoint(save_top_k=-1)])
    trainer.fit(Regressor(args.rate), loader(0), loader(1))
