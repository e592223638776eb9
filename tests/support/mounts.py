"""A folder of secrets that changes as a Kubernetes volume does."""

import shutil
from pathlib import Path
from tempfile import mkdtemp


class Mount:
    """Each file is a link into ``..data``, which is itself a link that is replaced at once."""

    def __init__(self, folder: Path, **files: str) -> None:
        self.folder = Path(mkdtemp(dir=folder))
        self._files: dict[str, str] = {}
        self.write(**files)
        for name in files:
            (self.folder / name).symlink_to(f"..data/{name}")

    def __getitem__(self, name: str) -> str:
        return str(self.folder / name)

    def write(self, **files: str) -> None:
        self._files |= files
        data, new = self.folder / "..data", Path(mkdtemp(prefix="..", dir=self.folder))
        old = data.resolve() if data.exists() else None
        for name, text in self._files.items():
            (new / name).write_text(f"{text}\n")
        (self.folder / "..new").symlink_to(new.name)
        (self.folder / "..new").replace(data)
        if old:
            shutil.rmtree(old)
