// Adds the embedding of its column "text" to each row, with a pretrained model in Python. After a kill, the same command continues.
//   peerd run -n 2 python_embed_dataset INPUT OUTPUT Xenova/all-MiniLM-L6-v2
// [pipeline]
#include <covey/covey.hpp>
#include <covey/data.hpp>
#include <covey/python.hpp>
#include <covey/python/stage.hpp>

covey::task<void> embed(covey::peer& self) {
    const std::vector<std::string> args(self.args().begin(), self.args().end());
    if (args.size() != 4) throw std::invalid_argument("usage: python_embed_dataset INPUT OUTPUT MODEL");
    const auto embedded =
        covey::data::read(args.at(1))
            .map_batches<covey::python::stage>({.batch_size = 32, .cores = 1}, "encoder.Encoder.add_embedding", args.at(3))
            .retry_errors(2);
    co_await embedded.write_parquet(args.at(2), {.resume = true});
}

int main(int argc, char** argv) { return covey::run(argc, argv, embed); }
// [/pipeline]
