// Embeds each text file of a folder, and writes the result as Parquet. After a failure, the same command continues where it stopped.
//   peerd run -n 4 embed_documents MODEL.gguf FOLDER OUT [MAX_TOKENS]
#include <covey/covey.hpp>
#include <covey/data.hpp>

#include "sentence_model.hpp"

covey::task<void> embed_documents(covey::peer& self) {
    const auto args = self.args();
    if (args.size() != 4 && args.size() != 5) throw std::invalid_argument("usage: embed_documents MODEL.gguf FOLDER OUT [MAX_TOKENS]");
    const int max_tokens = args.size() == 5 ? std::stoi(args[4]) : 256;

    // [embed]
    const auto documents = covey::data::read_documents(args[2], {.on_bad_input = covey::data::bad_input::skip});
    const auto embedded = documents.map_batches<sentence_model>({.batch_size = 64, .cores = 1}, args[1], max_tokens);
    co_await embedded.write_parquet(args[3], {.resume = true, .run = {.show_progress = true}});
    // [/embed]
}

int main(int argc, char** argv) { return covey::run(argc, argv, &embed_documents); }
