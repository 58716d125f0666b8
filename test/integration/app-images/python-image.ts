// Debian's Python with Alembic, Django and their driver for PostgreSQL.
import type { ImageRecipe } from './debian-image.ts';

export const PYTHON_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/python:3',
  packages: ['python3-alembic', 'python3-django', 'python3-psycopg2'],
  user: { name: 'app', id: 1000, home: '/home/app', folders: ['/home/app'] },
  files: {},
  instructions: ['ENV PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1', 'USER app'],
};
